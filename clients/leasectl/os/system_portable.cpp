// Implements system.hpp with POSIX alone. A handler writes each signal into a pipe.
// Invariant: the handler runs only while leasectl polls or reads that pipe. At all other times the
// signals are blocked, as on Linux, so they interrupt no call and reach no new process.
#include "leasectl/os/system.hpp"

#ifndef LEASECTL_LINUX

#include "leasectl/os/descriptors.hpp"

#include <algorithm>
#include <cerrno>

#include <unistd.h>

namespace leasectl {

namespace {

int signal_pipe[2] = {-1, -1}; // stays open until the process ends
sigset_t handled;

extern "C" void on_signal(int signal, siginfo_t *info, void *) {
    const int error = errno;
    const SignalInfo received = {signal, info->si_code};
    [[maybe_unused]] const ssize_t written = write(signal_pipe[1], &received, sizeof received);
    errno = error;
}

// Unblocks the signals during the poll if `fds` includes the signal pipe.
int poll_with_signals(pollfd *fds, nfds_t count, int timeout) noexcept {
    const auto is_pipe = [](const pollfd &each) {
        return each.fd >= 0 && each.fd == signal_pipe[0];
    };
    if (std::count_if(fds, fds + count, is_pipe) == 0)
        return poll(fds, count, timeout);
    sigset_t before;
    pthread_sigmask(SIG_UNBLOCK, &handled, &before);
    const int ready = poll(fds, count, timeout);
    pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return ready;
}

// Rounds up, so that a wait does not end early.
int milliseconds(Usec duration) noexcept {
    return static_cast<int>((duration + millisecond - 1) / millisecond);
}

int timeout_for(Usec until) noexcept {
    if (until == never)
        return -1;
    return milliseconds(std::clamp<Usec>(until - boot_now(), 0, suspend_check_interval));
}

} // namespace

int make_timer() {
    return -1;
}

void poll_until(pollfd *fds, nfds_t count, Usec until) noexcept {
    int ready = 0;
    do {
        ready = poll_with_signals(fds, count, timeout_for(until));
    } while (ready == 0 && boot_now() < until);
    // macOS cannot poll /dev/tty, and fails immediately. Without a pause, the caller would spin.
    const auto is_refused = [](const pollfd &each) { return (each.revents & POLLNVAL) != 0; };
    if (std::any_of(fds, fds + count, is_refused))
        poll(nullptr, 0, timeout_for(std::min(until, boot_now() + suspend_check_interval)));
}

int open_signals(const sigset_t &signals) {
    if (signal_pipe[0] < 0)
        make_pipe(signal_pipe, Blocking::no);
    handled = signals;
    struct sigaction action = {};
    action.sa_sigaction = on_signal;
    action.sa_flags = SA_SIGINFO;
    action.sa_mask = signals;
    for (int signal = 1; signal < NSIG; signal++)
        if (sigismember(&signals, signal) == 1)
            sigaction(signal, &action, nullptr);
    return signal_pipe[0];
}

std::optional<SignalInfo> read_signal(int fd) {
    pollfd wanted = {fd, POLLIN, 0};
    poll_with_signals(&wanted, 1, 0); // moves pending signals into the pipe
    SignalInfo received = {};
    if (read(fd, &received, sizeof received) != static_cast<ssize_t>(sizeof received))
        return std::nullopt;
    return received;
}

void close_signals(int) {}

void name_process(const char *) noexcept {}

bool close_from(int) noexcept {
    return false;
}

bool proc_is_ours() {
    return false;
}

std::optional<Process> read_process(pid_t) noexcept {
    return std::nullopt;
}

ProcessIds::ProcessIds() noexcept = default;

pid_t ProcessIds::next() noexcept {
    size_ = -1; // POSIX cannot list processes
    return 0;
}

} // namespace leasectl

#endif
