// What the parts need to wait and to work in the background.
// Invariant: only a Signal needs file descriptors, and only when it is made.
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

// Puts off a pthread_cancel() of this thread until the end of the scope.
class Uninterrupted : NonCopyable {
public:
    Uninterrupted() { pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before_); }
    ~Uninterrupted() { pthread_setcancelstate(before_, &before_); }

private:
    int before_ = 0;
};

// Calls a function at the end of the scope.
template <class Function> class Finally : NonCopyable {
public:
    explicit Finally(Function function) : function_(std::move(function)) {}
    ~Finally() {
        const Uninterrupted no_cancel;
        try {
            function_();
        } catch (const std::exception &) { // without memory or threads: a lease expires by itself
        }
    }

private:
    Function function_;
};

// Answers as getpid(), which would be ten system calls for each lease.
inline pid_t this_process() {
    static std::atomic<pid_t> known{getpid()};
    static const bool follows_forks =
        pthread_atfork(nullptr, nullptr, [] { known = getpid(); }) == 0;
    return follows_forks ? known.load() : getpid();
}

// Unlike its ID, the number of a thread that has ended goes to no other.
inline std::uint64_t this_thread_number() {
    static std::atomic<std::uint64_t> count{0};
    thread_local const std::uint64_t number = count++;
    return number;
}

// Starts a thread that handles no signals, so that the application's own threads do.
inline std::thread start_thread(std::function<void()> function) {
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const Finally unblock([&] { pthread_sigmask(SIG_SETMASK, &before, nullptr); });
    return std::thread(std::move(function));
}

// Runs work that may block, in a detached thread. Returns false if the system has no thread left.
inline bool run_detached(std::function<void()> function) {
    try {
        start_thread(std::move(function)).detach();
        return true;
    } catch (const std::system_error &) {
        return false;
    }
}

} // namespace pg_lease::detail
