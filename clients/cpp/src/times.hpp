// The clock of the machine, and the times that follow from a ttl.
#pragma once

#include "options.hpp"

#include <algorithm>
#include <ctime>

namespace pg_lease::detail {

using namespace std::chrono_literals;

// Time since the start of the machine. Its clock cannot be set, and also runs while the machine is
// suspended.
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

// The times that follow from the ttl. All client libraries and leasectl use the same numbers.
struct Times {
    explicit Times(const Options &options)
        : ttl(options.ttl), grace(options.grace.value_or(std::min<Duration>(2s, ttl / 4))) {
        if (ttl < 1s)
            throw Error("the ttl of a lease must be at least one second", "22023");
        if (grace < 0s || grace > ttl / 2)
            throw Error("the grace of a lease must be at most half of its ttl", "22023");
    }

    Duration ttl;
    Duration grace;

    Duration margin() const { return std::clamp<Duration>(ttl / 50, 20ms, 500ms); }
    Duration usable() const { return ttl - margin() - grace; }
    Duration between_renewals() const { return ttl / 3; }
    Duration patience() const { return ttl / 6; } // then a silent connection is given up
    Duration call_limit() const { return std::min<Duration>(ttl, 10s); } // try, hand-over
    std::chrono::seconds connect_timeout() const { return connect_timeout(patience()); }
    static std::chrono::seconds connect_timeout(Duration patience) {
        return std::clamp(std::chrono::ceil<std::chrono::seconds>(patience), 2s, 10s);
    }
};

// Failures that follow each other.
class Outage {
public:
    Outage(Duration shortest_pause, Duration longest_pause)
        : shortest_(shortest_pause), longest_(std::max(shortest_pause, longest_pause)) {}

    // Returns the pause before the next try. The first failure has none. Later ones have a quarter
    // of the time that the outage has lasted.
    Duration add() {
        if (since_ == never) {
            since_ = now();
            return 0s;
        }
        return std::clamp((now() - since_) / 4, shortest_, longest_);
    }
    void end() { since_ = never; }

    // Returns whether a failure is worth a line: one in five minutes, so that no log fills up.
    bool is_news() {
        const Instant time = now();
        if (time < tell_at_)
            return false;
        tell_at_ = time + 300s;
        return true;
    }

private:
    Duration shortest_;
    Duration longest_;
    Instant since_ = never;
    Instant tell_at_ = 0s;
};

} // namespace pg_lease::detail
