// The recovery period after a failover or crash, in which the server grants no lease.
#pragma once

#include "response.hpp"

namespace pg_lease::detail {

// Moves the first column of an attempt or batch, which has the seconds that are left of a period,
// to recovery_end. The second column becomes the value.
inline Response with_recovery_end(Response response) {
    if (!response.is_ok())
        return response;
    if (!response.value.empty())
        response.recovery_end = now() + read_seconds(response.value);
    response.value = response.cells.at(1);
    return response;
}

inline std::string describe_recovery(Instant end) {
    const auto left = std::max(std::chrono::ceil<std::chrono::seconds>(end - now()), 1s);
    return "the server grants no leases for another " + std::to_string(left.count()) +
           " s, because it is recovering from a failover or crash";
}

inline std::string recovery_refusal(const std::string &title, Instant end) {
    return title + " was not acquired: " + describe_recovery(end);
}

// What a process knows about the period. It serves waiters, because neither the server's queue nor
// the one inside the process reports a period. Any thread may use it, because its fields are
// atomic.
class RecoveryPeriod {
public:
    // Returns false if an attempt has found no period, and there was no outage since.
    bool is_possible() const { return is_possible_; }
    void set_possible(bool value) {
        if (is_possible_ != value) // Every attempt calls this, and most need not write.
            is_possible_ = value;
    }

    // Returns true once in each period.
    bool should_warn(Instant end) { return warned_until_.exchange(end) <= now(); }

private:
    std::atomic<bool> is_possible_{true};
    std::atomic<Instant> warned_until_{0s};
};

} // namespace pg_lease::detail
