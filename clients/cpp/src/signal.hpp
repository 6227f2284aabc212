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

// Ends the waits of other threads. A signal handler may call give().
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
    int fd() const noexcept { return ends_[0]; } // readable when the signal is given

    // Lets the waits end by that time, as if it were their own limit, until relax().
    void set_deadline(Instant time) noexcept {
        if (time < deadline()) {
            deadline_ = time;
            wake();
        }
    }
    void clear_deadline() noexcept { deadline_ = never; }
    Instant deadline() const noexcept { return deadline_; }

    // Reads the bytes of hurry(), and those of a forked child, which shares the pipe.
    void drain() const {
        char byte = 0;
        while (!is_set() && read(ends_[0], &byte, 1) > 0) {
        }
    }

private:
    void wake() const noexcept {
        const int error = errno;
        if (write(ends_[1], "", 1) < 0) // the pipe is full, and so readable
            errno = error;
    }

    int ends_[2] = {-1, -1};
    std::atomic<Instant> set_at_{never};
    std::atomic<Instant> deadline_{never};
};

// Returns how long a wait may still take.
inline Duration time_left(Instant until, const Signal *interrupt) {
    if (interrupt == nullptr)
        return until - now();
    return interrupt->is_set() ? 0s : std::min(until, interrupt->deadline()) - now();
}

// Waits until the descriptor is readable; -1 never is. Returns false at `until`, or at the signal.
inline bool wait_for(int fd, Instant until, const Signal *interrupt) {
    for (;;) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pollfd fds[] = {{fd, POLLIN, 0}, {interrupt != nullptr ? interrupt->fd() : -1, POLLIN, 0}};
        // Timers stand still while the machine is suspended. So no single wait is long.
        const auto timeout =
            std::chrono::ceil<std::chrono::milliseconds>(std::min<Duration>(left, 1s));
        poll(fds, 2, static_cast<int>(timeout.count()));
        if (fds[0].revents != 0)
            return true;
        if (interrupt != nullptr && fds[1].revents != 0)
            interrupt->drain();
    }
}

// Waits until the condition is true. Returns false at `until`, or soon after the signal.
template <class Condition>
bool await(std::condition_variable &changed, std::unique_lock<std::mutex> &lock, Instant until,
           const Signal *interrupt, const Condition &condition) {
    while (!condition()) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pthread_testcancel();
        const Uninterrupted no_cancel;
        changed.wait_for(lock, std::min<Duration>(left, interrupt != nullptr ? 100ms : 1s));
    }
    return true;
}

} // namespace pg_lease::detail
