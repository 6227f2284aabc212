#include "leasectl/os/guard.hpp"

#include "leasectl/os/descriptors.hpp"
#include "leasectl/os/system.hpp"

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <system_error>

#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

bool group_exists(pid_t group) noexcept {
    return kill(-group, 0) == 0 || errno == EPERM;
}

bool signal_group(pid_t group, int signal) noexcept {
    const bool sent = kill(-group, signal) == 0 || errno == EPERM;
    if (signal != SIGKILL)
        kill(-group, SIGCONT); // a stopped process handles the signal only after CONT
    return sent;
}

namespace {

// The memory from which ps(1) and pkill(1) read the arguments of this process.
char *title = nullptr;
std::size_t title_size = 0;
constexpr const char *guard_name = "lease-guard";

enum class Kind : char { deadline, only_kill };

// The socket is a stream, but it passes such a short message whole or not at all.
struct Message {
    Kind kind;
    Deadline deadline;
};

// The guard sends TERM that much later than leasectl, so that the command usually gets only one.
constexpr Usec courtesy = 100 * millisecond;
constexpr Usec pace = 10 * millisecond;
// A group exists as long as it has zombies, and in some containers no process reaps them. So long
// after KILL, only zombies are left.
constexpr Usec time_after_kill = 10 * second;

// Runs in the guard process. Uses only system calls, because leasectl may have had threads when it
// forked.
class Watch {
public:
    Watch(int fd, int timer, pid_t group, Deadline deadline, Usec grace) noexcept
        : fd_(fd), timer_(timer), group_(group), deadline_(deadline), grace_(grace) {}

    [[noreturn]] void run() noexcept {
        for (;;) {
            act(boot_now());
            pollfd fds[] = {{orphaned_ ? -1 : fd_, POLLIN, 0}, {timer_, POLLIN, 0}};
            poll_until(fds, 2, next());
            if (!orphaned_)
                listen();
        }
    }

private:
    void act(Usec now) noexcept {
        if (orphaned_ && (!group_exists(group_) || now >= deadline_.kill_at + time_after_kill))
            _exit(0);
        if (!termed_ && now >= term_time()) {
            termed_ = true;
            tell();
            signal_group(group_, SIGTERM);
        }
        if (now >= deadline_.kill_at && (!killed_ || orphaned_)) {
            if (!killed_)
                tell();
            killed_ = true;
            signal_group(group_, SIGKILL);
        }
    }

    Usec term_time() const noexcept {
        if (orphaned_)
            return deadline_.term_at;
        return deadline_.term_at + std::min(courtesy, (deadline_.kill_at - deadline_.term_at) / 4);
    }

    Usec next() const noexcept {
        if (orphaned_)
            return boot_now() + pace;
        if (killed_)
            return never;
        return termed_ ? deadline_.kill_at : std::min(term_time(), deadline_.kill_at);
    }

    void listen() noexcept {
        Message message = {};
        for (;;) {
            const ssize_t got = recv(fd_, &message, sizeof message, 0);
            if (got < 0 && (errno == EAGAIN || errno == EINTR))
                return;
            if (got != static_cast<ssize_t>(sizeof message)) {
                be_alone();
                return;
            }
            heed(message);
        }
    }

    void heed(const Message &message) noexcept {
        if (message.kind == Kind::only_kill)
            termed_ = true;
        // The command is already ending if the guard has sent TERM. More time does not help then.
        if (message.kind == Kind::only_kill || !termed_)
            deadline_ = message.deadline;
    }

    // Ends the command at once, because leasectl has died and no process renews the lease. TERM
    // comes first, so that the command can clean up.
    void be_alone() noexcept {
        const Usec now = boot_now();
        orphaned_ = true;
        deadline_.term_at = std::min(deadline_.term_at, now);
        deadline_.kill_at = std::min(deadline_.kill_at, now + grace_);
        termed_ = false;
    }

    void tell() const noexcept {
        const char byte = 'x';
        if (!orphaned_)
            send(fd_, &byte, 1, 0);
    }

    int fd_;
    int timer_;
    pid_t group_;
    Deadline deadline_;
    Usec grace_;
    bool termed_ = false;
    bool killed_ = false;
    bool orphaned_ = false;
};

// The limit of a process can be a billion, and the guard has no time to close so many one by one.
int descriptor_limit() noexcept {
    constexpr long most = 65536;
    const long limit = sysconf(_SC_OPEN_MAX);
    return static_cast<int>(limit > 0 ? std::min(limit, most) : most);
}

// Closes the descriptors of leasectl. Otherwise its sessions would stay open, and a program that
// reads its output would wait for the guard.
void close_all_but(int kept, int also) noexcept {
    const int above = std::max(kept, also) + 1;
    const int end = close_from(above) ? above : descriptor_limit();
    for (int fd = 0; fd < end; fd++)
        if (fd != kept && fd != also)
            close(fd);
}

[[noreturn]] void be_guard(int fd, int timer, pid_t group, Deadline deadline, Usec grace) noexcept {
    setsid();
    // Otherwise pkill(1) with the name or the arguments of leasectl would kill the guard, too.
    name_process(guard_name);
    std::strncpy(title, guard_name, title_size);
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, nullptr);
    close_all_but(fd, timer);
    if (chdir("/") != 0)
        _exit(1);
    Watch(fd, timer, group, deadline, grace).run();
}

} // namespace

void keep_title(int argc, char **argv) {
    const char *last = argv[argc - 1];
    title = argv[0];
    title_size = static_cast<std::size_t>(last - title) + std::strlen(last);
}

Guard::Guard(pid_t group, Deadline deadline, Usec grace) {
    const int timer = make_timer();
    int ends[2] = {};
    try {
        make_socket_pair(ends);
    } catch (const std::system_error &) {
        close(timer);
        throw;
    }
    pid_ = fork();
    if (pid_ == 0)
        be_guard(ends[1], timer, group, deadline, grace);
    const int error = errno;
    close(ends[1]);
    close(timer);
    fd_ = ends[0];
    if (pid_ < 0) {
        close(fd_);
        throw std::system_error(error, std::generic_category(), "could not start the guard");
    }
}

Guard::~Guard() {
    if (is_alive()) {
        kill(pid_, SIGKILL);
        while (waitpid(pid_, nullptr, 0) < 0 && errno == EINTR) {
        }
    }
    close(fd_);
}

void Guard::leave() noexcept {
    close(fd_);
    fd_ = -1;
    pid_ = -1;
}

bool Guard::is_alive() noexcept {
    if (pid_ > 0 && waitpid(pid_, nullptr, WNOHANG) == pid_)
        pid_ = -1;
    return pid_ > 0;
}

void Guard::extend(Deadline deadline) const noexcept {
    const Message message{Kind::deadline, deadline};
    send(fd_, &message, sizeof message, 0);
}

void Guard::only_kill(Deadline deadline) const noexcept {
    const Message message{Kind::only_kill, deadline};
    send(fd_, &message, sizeof message, 0);
}

bool Guard::has_acted() noexcept {
    char byte = 0;
    if (recv(fd_, &byte, 1, 0) > 0)
        acted_ = true;
    return acted_;
}

} // namespace leasectl
