// Tracks the held leases, and signals the loss of each at its deadline.
// Invariant: the check calls neither libpq nor the application, and starts no thread, so nothing
// can delay it.
#pragma once

#include "tenure.hpp"

namespace pg_lease::detail {

// Any thread may add, remove and list tenures, which mutex_ protects. The timer's thread checks
// their deadlines.
class Clock {
public:
    explicit Clock(std::atomic<int> &tenure_count) : tenure_count_(tenure_count) {}

    void add(const std::shared_ptr<Tenure> &tenure) {
        std::unique_lock lock(mutex_);
        tenures_.insert(tenure);
        tenure_count_ = static_cast<int>(tenures_.size());
        lock.unlock();
        timer_.schedule(tenure->deadline());
    }
    void remove(const std::shared_ptr<Tenure> &tenure) {
        const std::lock_guard guard(mutex_);
        tenures_.erase(tenure);
        tenure_count_ = static_cast<int>(tenures_.size());
    }
    Tenures tenures() {
        const std::lock_guard guard(mutex_);
        return {tenures_.begin(), tenures_.end()};
    }
    void wake() { timer_.schedule(now()); }

private:
    // Returns the next deadline. Calling is_lost() is what signals the loss of an overdue lease.
    Instant check_deadlines() {
        Instant next = never;
        for (const auto &tenure : tenures())
            if (!tenure->is_lost())
                next = std::min(next, tenure->deadline());
        return std::max(next, now() + min_clock_interval);
    }

    std::atomic<int> &tenure_count_;
    std::mutex mutex_;
    std::set<std::shared_ptr<Tenure>> tenures_;
    Timer timer_{[this] { return check_deadlines(); }};
};

} // namespace pg_lease::detail
