// Knows the leases that are held, and tells each work of its loss.
// Invariant: it calls neither libpq nor the log, so these cannot delay it.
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
        timer_.plan(tenure->deadline());
    }
    void remove(const std::shared_ptr<Tenure> &tenure) {
        const std::lock_guard guard(mutex_);
        tenures_.erase(tenure);
    }
    Tenures tenures() {
        const std::lock_guard guard(mutex_);
        return {tenures_.begin(), tenures_.end()};
    }
    void wake() { timer_.plan(now()); }

    // Lets another thread write the lines that these tenures have for their logs.
    void plan_lines(const Tenures &some) {
        if (std::any_of(some.begin(), some.end(), std::mem_fn(&Tenure::has_lines)))
            writer_.plan(now());
    }
    void write_lines() {
        for (const auto &tenure : tenures())
            if (tenure->has_lines())
                tenure->write_lines();
    }

private:
    Instant look() {
        Instant next = never;
        const Tenures all = tenures();
        for (const auto &tenure : all)
            if (!tenure->is_lost())
                next = std::min(next, tenure->deadline());
            else if (!tenure->tell())
                next = now();
        plan_lines(all);
        return std::max(next, now() + 5ms);
    }

    std::mutex mutex_;
    std::set<std::shared_ptr<Tenure>> tenures_;
    Timer writer_{[this] {
        write_lines();
        return never;
    }};
    Timer timer_{[this] { return look(); }};
};

} // namespace pg_lease::detail
