#include "leasectl/os/signals.hpp"

#include "leasectl/os/exit_status.hpp"

#include <cerrno>
#include <system_error>

#include <sys/signalfd.h>
#include <unistd.h>

namespace leasectl {

namespace {

// Blocking TTOU allows leasectl to hand over the terminal from the background.
constexpr int caught[] = {SIGTERM, SIGINT,  SIGHUP,  SIGQUIT, SIGUSR1,    SIGUSR2,
                          SIGTSTP, SIGCONT, SIGCHLD, SIGTTOU, loss_signal};

bool is_ignored(int signal) {
    struct sigaction found = {};
    return sigaction(signal, nullptr, &found) == 0 && found.sa_handler == SIG_IGN;
}

} // namespace

Signals::Signals() {
    sigset_t mask;
    sigemptyset(&mask);
    sigemptyset(&ignored_);
    for (const int each : caught) {
        sigaddset(&mask, each);
        if (is_ignored(each))
            sigaddset(&ignored_, each);
    }
    sigprocmask(SIG_BLOCK, &mask, &before_);
    struct sigaction ignore = {};
    ignore.sa_handler = SIG_IGN;
    sigaction(SIGPIPE, &ignore, &pipe_before_);
    fd_ = signalfd(-1, &mask, SFD_CLOEXEC | SFD_NONBLOCK);
    if (fd_ < 0)
        throw std::system_error(errno, std::generic_category(), "could not create a signalfd");
}

Signals::~Signals() {
    close(fd_);
}

std::vector<int> Signals::take() const {
    std::vector<int> taken;
    signalfd_siginfo info = {};
    while (read(fd_, &info, sizeof info) == static_cast<ssize_t>(sizeof info)) {
        const int signal = static_cast<int>(info.ssi_signo);
        // Container runtimes that are written in Go pass their own URG on, but not by sigqueue.
        if (signal != loss_signal || info.ssi_code == SI_QUEUE)
            taken.push_back(signal);
    }
    return taken;
}

void Signals::restore() const noexcept {
    sigaction(SIGPIPE, &pipe_before_, nullptr);
    sigprocmask(SIG_SETMASK, &before_, nullptr);
}

bool Signals::asks_to_end(int signal) const {
    const bool wish =
        signal == SIGTERM || signal == SIGINT || signal == SIGHUP || signal == SIGQUIT;
    return wish && sigismember(&ignored_, signal) == 0;
}

void report_loss(pid_t run) {
    constexpr timespec time_to_be_ended = {10, 0};
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    if (run > 0 && sigqueue(run, loss_signal, {}) == 0)
        sigtimedwait(&term, nullptr, &time_to_be_ended);
}

bool stop_as_job(pid_t whom) {
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTSTP);
    kill(whom, SIGTSTP);
    sigprocmask(SIG_UNBLOCK, &stop, nullptr); // leasectl stops here
    sigprocmask(SIG_BLOCK, &stop, nullptr);
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&pending, SIGCONT) == 1;
}

void end_by_signal(int number) {
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, number);
    signal(number, SIG_DFL);
    kill(getpid(), number);
    pthread_sigmask(SIG_UNBLOCK, &only, nullptr);
    _exit(exit_signal + number); // the signal does not end the first process of a container
}

} // namespace leasectl
