#include "leasectl/os/signals.hpp"

#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/system.hpp"

#include <unistd.h>

namespace leasectl {

namespace {

// Blocking TTOU allows leasectl to hand over the terminal from the background.
constexpr int caught[] = {SIGTERM, SIGINT,  SIGHUP,  SIGQUIT, SIGUSR1,    SIGUSR2,
                          SIGTSTP, SIGCONT, SIGCHLD, SIGTTOU, loss_signal};

// Container runtimes that are written in Go pass their own URG on, but not by sigqueue. macOS and
// OpenBSD have no sigqueue, so every URG counts as a loss there.
#if _POSIX_REALTIME_SIGNALS > 0
bool send_loss(pid_t run) {
    return sigqueue(run, loss_signal, {}) == 0;
}

bool is_stray(const SignalInfo &received) {
    return received.signal == loss_signal && received.code != SI_QUEUE;
}
#else
bool send_loss(pid_t run) {
    return kill(run, loss_signal) == 0;
}

bool is_stray(const SignalInfo &) {
    return false;
}
#endif

// Changes only this thread. On macOS, sigprocmask() would change the background threads, too.
void change_mask(int how, int signal) {
    sigset_t only;
    sigemptyset(&only);
    sigaddset(&only, signal);
    pthread_sigmask(how, &only, nullptr);
}

bool is_pending(int signal) {
    sigset_t pending;
    sigpending(&pending);
    return sigismember(&pending, signal) == 1;
}

} // namespace

Signals::Signals() {
    sigset_t mask;
    sigemptyset(&mask);
    for (const int each : caught) {
        sigaddset(&mask, each);
        sigaction(each, nullptr, &actions_before_[each]);
    }
    pthread_sigmask(SIG_BLOCK, &mask, &mask_before_);
    struct sigaction ignore = {};
    ignore.sa_handler = SIG_IGN;
    sigaction(SIGPIPE, &ignore, &actions_before_[SIGPIPE]);
    fd_ = open_signals(mask);
}

Signals::~Signals() {
    close_signals(fd_);
}

std::vector<int> Signals::take() const {
    std::vector<int> taken;
    while (const std::optional<SignalInfo> received = read_signal(fd_))
        if (!is_stray(*received))
            taken.push_back(received->signal);
    return taken;
}

void Signals::restore() const noexcept {
    for (const auto &[signal, action] : actions_before_)
        sigaction(signal, &action, nullptr);
    pthread_sigmask(SIG_SETMASK, &mask_before_, nullptr);
}

bool Signals::requests_exit(int signal) const {
    const bool terminates =
        signal == SIGTERM || signal == SIGINT || signal == SIGHUP || signal == SIGQUIT;
    return terminates && actions_before_.at(signal).sa_handler != SIG_IGN;
}

bool Signals::stop_as_job(pid_t whom) const {
    struct sigaction action = {};
    sigaction(SIGTSTP, &actions_before_.at(SIGTSTP), &action);
    kill(whom, SIGTSTP);
    change_mask(SIG_UNBLOCK, SIGTSTP); // leasectl stops here
    change_mask(SIG_BLOCK, SIGTSTP);
    sigaction(SIGTSTP, &action, nullptr);
    return is_pending(SIGCONT);
}

void report_loss(pid_t run) {
    constexpr int pause_ms = 10;
    if (run <= 0 || !send_loss(run))
        return;
    const Usec until = boot_now() + loss_report_timeout;
    while (!is_pending(SIGTERM) && boot_now() < until)
        poll(nullptr, 0, pause_ms);
}

void end_by_signal(int number) {
    signal(number, SIG_DFL);
    kill(getpid(), number);
    change_mask(SIG_UNBLOCK, number);
    _exit(exit_signal + number); // the signal does not kill the first process of a container
}

} // namespace leasectl
