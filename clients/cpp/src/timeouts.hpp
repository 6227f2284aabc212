// The library's timeouts, the clock that measures them, and the backoff between retries.
#pragma once

#include "options.hpp"

#include <algorithm>
#include <ctime>

namespace pg_lease::detail {

using namespace std::chrono_literals;

// The time since the machine booted. This clock cannot be set, and on Linux it keeps counting while
// the machine is suspended.
using Instant = Duration;
constexpr Instant never = Instant::max();

inline Instant now() {
#ifdef CLOCK_BOOTTIME
    constexpr clockid_t clock = CLOCK_BOOTTIME;
#else
    constexpr clockid_t clock = CLOCK_MONOTONIC;
#endif
    timespec time = {};
    clock_gettime(clock, &time);
    return std::chrono::seconds(time.tv_sec) + std::chrono::microseconds(time.tv_nsec / 1000);
}

inline Instant after(Duration duration) {
    return duration > never / 2 ? never : now() + duration;
}

// These have the names and values of the table in doc/internals/libraries.md, which gives reasons.
constexpr Duration wait_slack = 5s;
constexpr Duration poll_interval = 100ms;
constexpr Duration deadlock_warning_delay = 10s;
constexpr Duration cancel_timeout = 2s;
constexpr std::chrono::seconds connect_timeout = 10s;
constexpr Duration idle_timeout = 10s;
constexpr Duration record_timeout = 1h;
constexpr Duration release_timeout = 5s;
constexpr Duration lost_release_timeout = 1s;
constexpr Duration fence_timeout = 200ms;
constexpr Duration close_timeout = 5s;

// After connecting has failed, holders try the renewer's connection first for this long.
constexpr Duration sharing_window = 5s;
// While waiters poll, one of them checks this often whether the server has spare connections.
constexpr Duration spare_check_interval = 3s;
// The caller of a failed job waits this long for the record, which then moves to the background.
constexpr Duration failure_record_timeout = 5s;
// A release gets this long if the application never got the lease, or after a record in close().
constexpr Duration cleanup_timeout = 1s;
// An immediate release is retried this long after an error.
constexpr Duration release_backoff = 100ms;
// A release that a fence has blocked is retried after this long.
constexpr Duration fence_backoff = 30ms;
// The retry comes sooner behind the caller's own fence, whose commit usually comes next.
constexpr Duration own_fence_backoff = 10ms;
// The delay between the attempts of a background release doubles up to this value.
constexpr Duration max_release_delay = 500ms;
// An acquisition pauses at least this long after a repeated error.
constexpr Duration acquire_backoff = 500ms;
// A renewal or a record pauses at least this long after a repeated error or a locked row.
constexpr Duration short_backoff = 200ms;
// No retry pauses longer than this.
constexpr Duration max_backoff = 30s;
// This applies to statements that have no TTL to go by, such as that of release_all().
constexpr Duration query_timeout = 5s;
// A holder waits this long for the renewer's connection, or for permission to wait for a lock.
constexpr Duration slot_timeout = 1s;
// A batch waits this long for the previous one, so that a slow statement delays no other calls.
constexpr Duration slow_batch_delay = 20ms;
// An exiting process waits this long for its cancel requests.
constexpr Duration exit_timeout = 1s;
// After the server has rejected a batch function, the library avoids it for this long.
constexpr Duration old_server_window = 1min;
// A topic gets one line of the log in this time, and an outage gets one in the longer time.
constexpr Duration log_interval = 5s;
constexpr Duration outage_log_interval = 5min;

// The timeouts that depend on the TTL. All client libraries and leasectl use the same values.
struct Timeouts {
    explicit Timeouts(const Options &options)
        : ttl(options.ttl), grace(options.grace.value_or(std::min<Duration>(2s, ttl / 4))) {
        if (ttl < 1s)
            throw Error("the ttl of a lease must be at least one second", "22023");
        if (grace < 0s || grace > ttl / 2)
            throw Error("the grace of a lease must be at most half of its ttl", "22023");
    }

    Duration ttl;
    Duration grace;

    Duration margin() const { return std::clamp<Duration>(ttl / 50, 20ms, 500ms); }
    Duration renewal_interval() const { return ttl / 3; }
    Duration renewal_timeout() const { return ttl / 6; }
    Duration attempt_timeout() const { return std::min<Duration>(ttl, 10s); }
    Duration in_doubt_timeout() const { return std::min<Duration>(ttl, 5s); }
};

inline std::chrono::seconds renewal_connect_timeout(Duration renewal_timeout) {
    return std::clamp(std::chrono::ceil<std::chrono::seconds>(renewal_timeout), 2s, 10s);
}

// Paces the retries and warnings of one thread during a series of failures.
class Backoff {
public:
    Backoff(Duration min_delay, Duration max_delay)
        : min_delay_(min_delay), max_delay_(std::max(min_delay, max_delay)) {}

    // Counts a failure, and returns the delay before the next attempt. The first retry is
    // immediate, and later ones wait for a quarter of the time that the outage has lasted.
    Duration next_delay() {
        if (failing_since_ == never) {
            failing_since_ = now();
            return 0s;
        }
        return std::clamp((now() - failing_since_) / 4, min_delay_, max_delay_);
    }
    void reset() { failing_since_ = never; }

    // Returns true once per outage_log_interval, so that a long outage does not flood the log.
    bool should_warn() {
        if (now() < warn_at_)
            return false;
        warn_at_ = now() + outage_log_interval;
        return true;
    }

private:
    Duration min_delay_;
    Duration max_delay_;
    Instant failing_since_ = never;
    Instant warn_at_ = 0s;
};

} // namespace pg_lease::detail
