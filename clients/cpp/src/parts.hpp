// Joins the parts of a Leases object.
// Invariant: a forked child neither uses nor ends the parts of its parent.
#pragma once

#include "releases.hpp"
#include "renewer.hpp"
#include "waits.hpp"

namespace pg_lease::detail {

class Parts {
public:
    Parts(const std::shared_ptr<Target> &target, const Limits &limits)
        : calls(target, limits.connections), waits(calls, limits.waits) {}

    const pid_t process = getpid();
    const std::shared_ptr<Workers> listeners = std::make_shared<Workers>();
    Calls calls;
    Waits waits;
    Clock clock;
    Renewer renewer{calls, clock};
    Releases releases{calls};

    void begin(const std::shared_ptr<Tenure> &tenure) {
        calls.count_tenures(1);
        clock.add(tenure);
        renewer.add(*tenure);
        if (is_closed_)
            tenure->lose(closed);
    }

    // Ends the renewals, then the tenure.
    void end(const std::shared_ptr<Tenure> &tenure, bool keeps) {
        if (!tenure->leave())
            return;
        clock.remove(tenure);
        calls.count_tenures(-1);
        // After a loss the caller should hear of it soon.
        const Instant until = std::min(now() + (tenure->has_loss() ? 1s : 5s), tenure->expiry());
        Claim claim = tenure->claim;
        if (!keeps)
            claim.keep.reset();
        if (!tenure->is_over && now() < until &&
            !releases.release(claim, until, tenure->expiry(),
                              [&](const std::string &line) { tenure->say(line); }))
            tenure->note_loss("it was over before the work ended", true);
        tenure->drop_log();
        tidy();
    }

    // Lets connections and threads end that are no longer needed.
    void tidy() {
        trimmer_.plan(now() + (is_closed_ ? 0s : 60s));
        if (is_closed_) {
            clock.wake();
            renewer.wake();
        }
    }

    void close() {
        is_closed_ = true;
        for (const auto &tenure : clock.tenures())
            tenure->note_loss(closed);
        clock.write_lines();
        releases.drain();
        calls.close();
        tidy();
    }

private:
    static constexpr const char *closed = "its Leases object was closed";
    std::atomic<bool> is_closed_{false};
    Timer trimmer_{[this] { return calls.trim(); }};
};

// What the copies of a Leases object and their leases share. It ends with the last of them.
class Shared {
public:
    Shared(std::string settings, std::function<PGconn *()> connect, const Limits &limits)
        : limits_(limits) {
        if (limits.connections < 1 || limits.waits.value_or(0) < 0)
            throw Error("connections must be at least 1, and waits at least 0", "22023");
        target_->settings = std::move(settings);
        target_->connect = std::move(connect);
        parts_ = new Parts(target_, limits_);
    }
    ~Shared() {
        Parts *const last = parts_;
        if (last->process != getpid())
            return; // its threads do not exist in this child
        last->releases.drain();
        delete last;
    }
    Shared(const Shared &) = delete;
    Shared &operator=(const Shared &) = delete;

    Parts &parts() {
        Parts *known = parts_;
        if (known->process == getpid())
            return *known;
        auto fresh = std::make_unique<Parts>(target_, limits_);
        return parts_.compare_exchange_strong(known, fresh.get()) ? *fresh.release() : *known;
    }

    Signal stop;
    std::atomic<bool> is_closed{false};

private:
    const std::shared_ptr<Target> target_ = std::make_shared<Target>();
    const Limits limits_;
    std::atomic<Parts *> parts_{nullptr};
};

} // namespace pg_lease::detail
