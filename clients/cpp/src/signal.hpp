// Blocking waits that end at a deadline, or when another thread interrupts them.
// Invariant: a Signal opens its file descriptors when it is created, so waiting never needs one.
#pragma once

#include "threads.hpp"

#include <cerrno>
#include <condition_variable>
#include <mutex>
#include <fcntl.h>
#include <poll.h>

namespace pg_lease::detail {

// Interrupts the waits of other threads, either for good or by giving them an earlier deadline. It
// uses only atomics and a pipe, so any thread may use it, and a signal handler may call set().
class Signal : NonCopyable {
public:
    Signal() {
        if (pipe(ends_) != 0)
            throw std::system_error(errno, std::generic_category(), "could not create a pipe");
        for (const int end : ends_) {
            fcntl(end, F_SETFD, FD_CLOEXEC);
            fcntl(end, F_SETFL, O_NONBLOCK);
        }
    }
    ~Signal() {
        const Uninterrupted no_cancel;
        for (const int end : ends_)
            close(end);
    }

    void set() noexcept {
        if (!is_set())
            set_at_ = now();
        wake();
    }
    bool is_set() const noexcept { return set_at() != never; }
    Instant set_at() const noexcept { return set_at_; }
    int fd() const noexcept { return ends_[0]; } // It becomes readable when the signal is set.

    // Makes all waits time out by that time, until clear_deadline() is called.
    void set_deadline(Instant time) noexcept {
        if (time < deadline()) {
            deadline_ = time;
            wake();
        }
    }
    void clear_deadline() noexcept { deadline_ = never; }
    Instant deadline() const noexcept { return deadline_; }

    // Empties the pipe after set_deadline(), or after a forked child, which shares it, wrote to it.
    void drain() const {
        char byte = 0;
        while (!is_set() && read(ends_[0], &byte, 1) > 0) {
        }
    }

private:
    void wake() const noexcept {
        const int error = errno;
        if (write(ends_[1], "", 1) < 0) // A full pipe is readable already.
            errno = error;
    }

    int ends_[2] = {-1, -1};
    std::atomic<Instant> set_at_{never};
    std::atomic<Instant> deadline_{never};
};

// Returns the time that remains for a wait, which is zero after an interrupt.
inline Duration time_left(Instant until, const Signal *interrupt) {
    if (interrupt == nullptr)
        return until - now();
    return interrupt->is_set() ? 0s : std::min(until, interrupt->deadline()) - now();
}

// Waits until the descriptor is readable, and returns false after a timeout or interrupt. With a
// descriptor of -1, this is an interruptible sleep.
inline bool wait_for(int fd, Instant until, const Signal *interrupt) {
    for (;;) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pollfd fds[] = {{fd, POLLIN, 0}, {interrupt != nullptr ? interrupt->fd() : -1, POLLIN, 0}};
        // The timeout of poll() pauses while the machine is suspended, so each call is short.
        const auto timeout =
            std::chrono::ceil<std::chrono::milliseconds>(std::min(left, max_sleep));
        poll(fds, 2, static_cast<int>(timeout.count()));
        if (fds[0].revents != 0)
            return true;
        if (interrupt != nullptr && fds[1].revents != 0)
            interrupt->drain();
    }
}

// Waits until the condition is true. Returns false after a timeout, or soon after an interrupt.
template <class Condition>
bool await(std::condition_variable &changed, std::unique_lock<std::mutex> &lock, Instant until,
           const Signal *interrupt, const Condition &condition) {
    while (!condition()) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pthread_testcancel();
        const Uninterrupted no_cancel; // The wait is noexcept, so cancelling it would abort.
        changed.wait_for(
            lock, std::min(left, interrupt != nullptr ? interrupt_check_interval : max_sleep));
    }
    return true;
}

} // namespace pg_lease::detail
