// The recovery period after a failover or crash, in which the server grants no lease.
#pragma once

#include "response.hpp"

#include <locale>

namespace pg_lease::detail {

// Moves the first column of an attempt or batch, which has the seconds that are left of a period,
// to recovery_end. The second column becomes the value.
inline Response with_recovery_end(Response response) {
    if (!response.is_ok())
        return response;
    if (!response.value.empty()) {
        std::istringstream text(response.value);
        text.imbue(std::locale::classic());
        double seconds = 0;
        text >> seconds;
        response.recovery_end =
            now() + std::chrono::ceil<Duration>(std::chrono::duration<double>(seconds));
    }
    response.value = response.cells.at(1);
    return response;
}

inline std::string describe_recovery(Instant end) {
    const auto left = std::max(std::chrono::ceil<std::chrono::seconds>(end - now()), 1s);
    return "the server grants no leases for another " + std::to_string(left.count()) +
           " s, because it is recovering from a failover or crash";
}

// The latest period that an attempt has reported. It also serves the waiters that queue inside the
// process, and have made no attempt. Any thread may use it, because its fields are atomic.
class RecoveryPeriod {
public:
    void note_end(Instant end) { end_ = end; }

    // Returns the message for a refused call, or nothing if no period is in force.
    std::optional<std::string> refusal(const std::string &title) const {
        const Instant end = end_;
        if (now() >= end)
            return std::nullopt;
        return title + " was not acquired: " + describe_recovery(end);
    }

    // Returns true once in each period.
    bool should_warn() { return warned_until_.exchange(end_) <= now(); }

private:
    std::atomic<Instant> end_{0s};
    std::atomic<Instant> warned_until_{0s};
};

} // namespace pg_lease::detail
