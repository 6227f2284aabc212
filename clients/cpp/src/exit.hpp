// Makes exit() wait briefly for background work that is unsafe to cut off.
// Invariant: the wait for each kind of work ends after the exit timeout.
#pragma once

#include "threads.hpp"

#include <cstdlib>

namespace pg_lease::detail {

// exit() waits while an object of this class exists. Any thread may create one. Each kind of work
// is counted separately, so that a cancelled call does not wait for an unrelated connect.
template <class Work> class ExitDelay : NonCopyable {
public:
    ExitDelay() {
        if (process_.exchange(getpid()) != getpid() && std::atexit(at_exit) != 0)
            process_ = 0;
        count_++;
    }
    ~ExitDelay() { count_--; }

    static void wait_for_all() {
        for (const Instant until = now() + exit_timeout; count_ > 0 && now() < until;)
            std::this_thread::sleep_for(close_poll_interval);
    }

private:
    // If a static object's destructor creates a delay afterwards, it registers this handler again.
    static void at_exit() {
        if (process_.exchange(0) == getpid())
            wait_for_all();
    }

    static inline std::atomic<int> count_{0};
    static inline std::atomic<pid_t> process_{0}; // This process has registered the exit handler.
};

} // namespace pg_lease::detail
