// Warns of a thread that holds a lease and waits for a lease, which can last for ever.
// Invariant: a call that does not wait costs nothing here.
#pragma once

#include "clock.hpp"

namespace pg_lease::detail {

class Nesting {
public:
    Nesting(Clock &clock, Events &events) : clock_(clock), events_(events) {}

    struct Wait {
        std::string title;
        std::shared_ptr<Log> log;
        Tenures held;
    };

    // Call it when this thread begins to wait, and keep the result until the wait ends.
    std::shared_ptr<Wait> watch(const Claim &claim) {
        Tenures held;
        for (const auto &tenure : clock_.tenures())
            if (tenure->taken_by == this_thread_number() && !tenure->is_over)
                held.push_back(tenure);
        if (held.empty() || warns_of_own_lease(claim, held))
            return nullptr;
        auto wait = std::make_shared<Wait>(Wait{claim.title, claim.log, std::move(held)});
        const std::lock_guard guard(mutex_);
        waits_.emplace(claim.began + 10s, wait);
        timer_.plan(waits_.begin()->first);
        return wait;
    }

private:
    bool warns_of_own_lease(const Claim &claim, const Tenures &held) {
        for (const auto &tenure : held)
            for (const std::string &name : tenure->claim.names)
                if (claim.names.count(name) > 0) {
                    const std::string line =
                        "this thread waits for " + title_of({name}) +
                        ", which it has taken itself: leases are not reentrant";
                    events_.note(claim.log, line, line);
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

    // Another thread may have released some of the leases meanwhile.
    void warn(const Wait &wait) {
        for (const auto &tenure : wait.held)
            if (!tenure->is_released && !tenure->is_over) {
                const std::string line = "a thread holds " + tenure->claim.title +
                                         ", and has waited 10 s for " + wait.title +
                                         ". If another holder waits in the opposite order, both "
                                         "wait for ever. Take them together, as a list of names.";
                return events_.note(wait.log, line, line);
            }
    }

    Clock &clock_;
    Events &events_;
    std::mutex mutex_;
    std::multimap<Instant, std::weak_ptr<Wait>> waits_; // by the time of the warning
    Timer timer_{[this] { return warn_of_long_waits(); }};
};

} // namespace pg_lease::detail
