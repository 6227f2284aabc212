#include "leasectl/db/password.hpp"

#include "leasectl/os/exit_status.hpp"

#include <cerrno>
#include <utility>

#include <fcntl.h>
#include <termios.h>
#include <unistd.h>

namespace leasectl {

namespace {

constexpr char prompt[] = "Password: ";
constexpr std::size_t max_line_length = 4096; // the limit of a terminal

// Invariant: the echo of the terminal is on whenever leasectl is stopped or has exited.
class PasswordPrompt {
public:
    PasswordPrompt(int terminal, const Signals &signals) : terminal_(terminal), signals_(signals) {}
    ~PasswordPrompt() {
        hide();
        close(terminal_);
    }
    PasswordPrompt(const PasswordPrompt &) = delete;
    PasswordPrompt &operator=(const PasswordPrompt &) = delete;

    std::optional<std::string> ask(Usec until);

private:
    bool is_in_foreground() const { return tcgetpgrp(terminal_) == getpgrp(); }
    bool show();
    void hide();
    void handle_signals();
    std::optional<std::string> take_line() const;

    int terminal_;
    const Signals &signals_;
    termios before_ = {};
    bool is_shown_ = false;
};

std::optional<std::string> PasswordPrompt::ask(Usec until) {
    Poller poller;
    for (;;) {
        if (!is_shown_ && !show())
            return std::nullopt;
        poller.wait({{terminal_, POLLIN, 0}, {signals_.fd(), POLLIN, 0}}, until);
        handle_signals();
        if (!is_shown_)
            continue;
        if (std::optional<std::string> line = take_line())
            return line;
        if (boot_now() >= until)
            throw Failure(exit_unavailable, "--wait ran out at the password prompt; to connect "
                                            "without a prompt, use ~/.pgpass or PGPASSWORD");
    }
}

// Returns false if leasectl is in the background and no shell can bring it to the foreground.
bool PasswordPrompt::show() {
    handle_signals();
    while (!is_in_foreground()) {
        if (!signals_.stop_as_job(0))
            return false;
        handle_signals();
    }
    tcgetattr(terminal_, &before_);
    termios no_echo = before_;
    no_echo.c_lflag &= ~static_cast<tcflag_t>(ECHO);
    tcsetattr(terminal_, TCSAFLUSH, &no_echo);
    is_shown_ = true;
    return write(terminal_, prompt, sizeof prompt - 1) > 0;
}

// Restores the terminal, unless a shell has taken it back.
void PasswordPrompt::hide() {
    const bool was_shown = std::exchange(is_shown_, false);
    if (!was_shown || !is_in_foreground())
        return;
    tcsetattr(terminal_, TCSAFLUSH, &before_);
    if (write(terminal_, "\n", 1) < 0)
        return; // the terminal was closed
}

void PasswordPrompt::handle_signals() {
    for (const int each : signals_.take()) {
        if (signals_.requests_exit(each))
            throw Failure(ended_by(each), "the password prompt was interrupted; to connect without "
                                          "a prompt, use ~/.pgpass or PGPASSWORD");
        if (each == SIGTSTP || each == SIGCONT)
            hide(); // a shell may have changed the terminal, so ask() shows the prompt again
        if (each == SIGTSTP)
            signals_.stop_as_job(0);
    }
}

// Returns nothing while the line is incomplete, and an empty line if the terminal was closed.
std::optional<std::string> PasswordPrompt::take_line() const {
    char line[max_line_length];
    const ssize_t size = read(terminal_, line, sizeof line);
    if (size < 0 && (errno == EAGAIN || errno == EINTR))
        return std::nullopt;
    std::string password(line, size > 0 ? static_cast<std::size_t>(size) : 0);
    if (!password.empty() && password.back() == '\n')
        password.pop_back();
    return password;
}

} // namespace

bool ask_password(ConnectionOptions &options, const Signals &signals, Usec until) {
    const int terminal = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    if (terminal < 0)
        return false;
    options.password = PasswordPrompt(terminal, signals).ask(until);
    return options.password.has_value();
}

bool ask_password(ConnectionOptions &options) {
    const Signals signals;
    const bool was_given = ask_password(options, signals, never);
    signals.restore();
    return was_given;
}

} // namespace leasectl
