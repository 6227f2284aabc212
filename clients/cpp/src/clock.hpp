// Knows the leases that are held, and notes the loss of each at its deadline.
// Invariant: it calls neither libpq nor the application, and starts no thread.
#pragma once

#include "tenure.hpp"

namespace pg_lease::detail {

class Clock {
public:
    void add(const std::shared_ptr<Tenure> &tenure) {
        {
            const std::lock_guard guard(mutex_);
            tenures_.insert(tenure);
        }
        timer_.schedule(tenure->deadline());
    }
    void remove(const std::shared_ptr<Tenure> &tenure) {
        const std::lock_guard guard(mutex_);
        tenures_.erase(tenure);
    }
    Tenures tenures() {
        const std::lock_guard guard(mutex_);
        return {tenures_.begin(), tenures_.end()};
    }
    void wake() { timer_.schedule(now()); }

private:
    Instant check_deadlines() {
        Instant next = never;
        for (const auto &tenure : tenures())
            if (!tenure->is_lost())
                next = std::min(next, tenure->deadline());
        return std::max(next, now() + 5ms);
    }

    std::mutex mutex_;
    std::set<std::shared_ptr<Tenure>> tenures_;
    Timer timer_{[this] { return check_deadlines(); }};
};

} // namespace pg_lease::detail
