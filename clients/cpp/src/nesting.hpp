// Warns when a thread that holds a lease waits for another one, which can deadlock.
// Invariant: a call that does not wait costs nothing here.
#pragma once

#include "clock.hpp"
#include "releases.hpp"

namespace pg_lease::detail {

// Waiting threads call watch(), and the timer's thread warns. mutex_ protects waits_.
class Nesting {
public:
    Nesting(Clock &clock, Releases &releases, Events &events)
        : clock_(clock), releases_(releases), events_(events) {}

    struct Wait {
        std::string title;
        std::shared_ptr<Log> log;
        Tenures held;
        std::uint64_t thread = this_thread_number();
    };

    // Watches a wait of this thread for as long as the caller keeps the result.
    std::shared_ptr<Wait> watch(const Claim &claim) {
        Tenures held;
        for (const auto &tenure : clock_.tenures())
            if (tenure->acquired_by == this_thread_number() && !tenure->is_release_called &&
                !tenure->is_gone)
                held.push_back(tenure);
        const bool holds_any = !held.empty() || releases_.kept_by_fence(this_thread_number());
        if (!holds_any || warns_of_own_lease(claim, held))
            return nullptr;
        auto wait = std::make_shared<Wait>(Wait{claim.title, claim.log, std::move(held)});
        const std::lock_guard guard(mutex_);
        waits_.emplace(claim.began + deadlock_warning_delay, wait);
        timer_.schedule(waits_.begin()->first);
        return wait;
    }

private:
    bool warns_of_own_lease(const Claim &claim, const Tenures &held) {
        for (const auto &tenure : held)
            for (const std::string &name : tenure->claim.names)
                if (claim.names.contains(name)) {
                    const std::string line = "the holder of " + title_of({name}) +
                                             " is waiting for its own lease: "
                                             "leases are not reentrant, so remove the nested call";
                    events_.warn(claim.log, line, line);
                    return true;
                }
        return false;
    }

    Instant warn_of_long_waits() {
        const std::lock_guard guard(mutex_);
        for (; !waits_.empty() && waits_.begin()->first <= now(); waits_.erase(waits_.begin()))
            if (const auto wait = waits_.begin()->second.lock())
                warn(*wait);
        return waits_.empty() ? never : waits_.begin()->first;
    }

    void warn(const Wait &wait) {
        const std::optional<std::string> holder = describe_holder(wait);
        if (!holder)
            return;
        const std::string line = "possible deadlock: " + *holder + " has waited 10 s for " +
                                 wait.title +
                                 "; acquire all the leases in one call, with a list of names";
        events_.warn(wait.log, line, line);
    }

    // Another thread may have released some of the leases meanwhile. A released lease stays held
    // until the end of its fenced transaction.
    std::optional<std::string> describe_holder(const Wait &wait) {
        for (const auto &tenure : wait.held)
            if (!tenure->is_release_called && !tenure->is_gone)
                return "the holder of " + tenure->claim.title;
        if (const auto kept = releases_.kept_by_fence(wait.thread))
            return "an open fenced transaction still holds " + *kept + ", and a call";
        return std::nullopt;
    }

    Clock &clock_;
    Releases &releases_;
    Events &events_;
    std::mutex mutex_;
    std::multimap<Instant, std::weak_ptr<Wait>> waits_; // The key is the time to warn.
    Timer timer_{[this] { return warn_of_long_waits(); }};
};

} // namespace pg_lease::detail
