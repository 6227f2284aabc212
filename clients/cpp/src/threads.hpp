// Scope guards, and helpers to identify and start threads.
#pragma once

#include "timeouts.hpp"

#include <atomic>
#include <csignal>
#include <memory>
#include <system_error>
#include <thread>
#include <utility>
#include <pthread.h>
#include <unistd.h>

namespace pg_lease::detail {

// A base for classes whose destructor must run exactly once.
struct NonCopyable {
    NonCopyable() = default;
    NonCopyable(const NonCopyable &) = delete;
    NonCopyable &operator=(const NonCopyable &) = delete;
};

// Defers a pthread_cancel() of this thread until the end of the scope. Cancellation unwinds the
// stack, which would abort the process in a destructor, or leave shared state half updated.
class Uninterrupted : NonCopyable {
public:
    Uninterrupted() { pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before_); }
    ~Uninterrupted() { pthread_setcancelstate(before_, &before_); }

private:
    int before_ = 0;
};

// Calls a function at the end of the scope, and ignores its exceptions.
template <class Function> class Finally : NonCopyable {
public:
    explicit Finally(Function function) : function_(std::move(function)) {}
    ~Finally() {
        const Uninterrupted no_cancel;
        try {
            function_();
        } catch (const std::exception &) { // Memory or threads ran out, so the lease must expire.
        }
    }

private:
    Function function_;
};

// Returns a cached getpid(), which saves about ten system calls per lease.
inline pid_t this_process() {
    static std::atomic<pid_t> known{getpid()};
    static const bool follows_forks =
        pthread_atfork(nullptr, nullptr, [] { known = getpid(); }) == 0;
    return follows_forks ? known.load() : getpid();
}

// Returns a number that identifies this thread. Unlike a thread ID, it is never reused.
inline std::uint64_t this_thread_number() {
    static std::atomic<std::uint64_t> count{0};
    thread_local const std::uint64_t number = count++;
    return number;
}

// Starts a thread with all signals blocked, so that they reach the application's threads.
inline std::thread start_thread(std::function<void()> function) {
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const Finally unblock([&] { pthread_sigmask(SIG_SETMASK, &before, nullptr); });
    return std::thread(std::move(function));
}

// Runs a function that may block in a detached thread. Returns false if no thread can be started.
inline bool run_detached(std::function<void()> function) {
    try {
        start_thread(std::move(function)).detach();
        return true;
    } catch (const std::system_error &) {
        return false;
    }
}

} // namespace pg_lease::detail
