// Creates the components of a Leases object, and shuts them down.
// Invariant: a forked child neither uses nor destroys the components of its parent.
#pragma once

#include "nesting.hpp"
#include "waits.hpp"

namespace pg_lease::detail {

// The components of one process. Any thread may call this class, which needs no lock because each
// component has its own. A component may use only those declared before it, which outlive it.
class Components {
public:
    Components(const std::shared_ptr<Source> &source, const Limits &limits, const OnEvent &on_event)
        : events(on_event, tenure_count), connections(source, limits.connections, tenure_count),
          waits(limits.waits), records(std::max(1, limits.connections - 1)) {}

    const pid_t process = this_process();
    std::atomic<int> tenure_count{0}; // The clock watches this many tenures.
    Events events;
    Connections connections;
    Batches batches{connections};
    Waits waits;
    InProgress places;
    InProgress scheduled_attempts;
    RecoveryPeriod recovery;
    Queue records; // This limits how many statements of runs may wait for a lock.
    Signal closing;
    Clock clock{tenure_count};
    Renewer renewer{connections, clock, events};
    Releases releases{connections, batches, renewer, events};
    Nesting nesting{clock, releases, events};

    // Starts to watch and renew a lease that has just been acquired.
    void begin(const std::shared_ptr<Tenure> &tenure) {
        const Uninterrupted no_cancel;
        events.emit("grant", tenure->claim, tenure->claim.began);
        renewer.add(tenure);
        if (closing.is_set())
            tenure->lose(closed);
    }

    // Stops the renewals and releases the lease. `failure` is the detail of a failed run that is
    // not recorded yet. In that case the record and the release follow in the background.
    void end(const std::shared_ptr<Tenure> &tenure, std::optional<Duration> keep,
             const std::optional<std::string> &failure) {
        const Uninterrupted no_cancel;
        if (tenure->is_release_called.exchange(true))
            return;
        const Finally last([&] { tenure->claim.log->end_call(); });
        const bool is_held = tenure->begin_release();
        renewer.remove(tenure);
        const Duration timeout = is_held ? release_timeout : lost_release_timeout;
        const Instant until = std::min(now() + timeout, tenure->expiry());
        Release release = {tenure->claim, tenure, is_held, tenure->fenced_transaction,
                           tenure->acquired_by};
        release.claim.keep = keep;
        if (failure && !tenure->is_gone) {
            release.failure = failure;
            release.renewals = renewer.resume(tenure);
            releases.postpone(std::move(release), Release::State::deferred);
        } else if (!tenure->is_gone && (is_held || now() < until)) {
            // A lost lease is released too, unless it has already expired.
            if (const auto loss = releases.release(std::move(release), until))
                tenure->record_late_loss(*loss);
        }
        if (tenure->has_loss())
            tenure->claim.log->write();
        if (closing.is_set())
            close_idle();
    }

    // Signals the loss of all leases, but leaves their release to their holders. It blocks for up
    // to the cleanup timeout for waiters to remove their places, and one close timeout each for
    // scheduled jobs, deferred releases and on_event. It also writes the logs, for which there is
    // no timeout.
    void close() {
        closing.set();
        const Tenures held = clock.tenures();
        for (const auto &tenure : held)
            tenure->signal_loss(closed);
        for (const auto &tenure : held)
            tenure->claim.log->write();
        places.drain(cleanup_timeout);
        scheduled_attempts.drain(close_timeout);
        releases.drain();
        close_idle();
        events.drain();
        events.default_log->write(never);
    }

private:
    // Closes idle connections, and lets the threads exit that have nothing left to do.
    void close_idle() {
        connections.close();
        clock.wake();
        renewer.wake();
    }

    static constexpr const char *closed = "the Leases object is closed";
};

// The state that the copies of a Leases object and their leases share, from any thread. The last of
// them destroys it, which waits for deferred releases and events as close() does, and then without
// a timeout for on_event to return.
class Shared : NonCopyable {
public:
    Shared(std::string settings, Connect connect, const Limits &limits, OnEvent on_event)
        : source_(std::make_shared<Source>(std::move(settings), std::move(connect))),
          limits_(limits), on_event_(std::move(on_event)) {
        if (limits.connections < 1 || limits.waits.value_or(0) < 0)
            throw Error("connections must be at least 1, and waits at least 0", "22023");
        components_ = new Components(source_, limits_, on_event_);
    }
    ~Shared() {
        Components *const last = components_;
        if (last->process != this_process())
            return; // Their threads do not exist in this child.
        const Uninterrupted no_cancel;
        last->releases.drain();
        delete last;
    }

    // Returns the components of this process, which a forked child creates on first use.
    Components &components() {
        Components *known = components_;
        if (known->process == this_process())
            return *known;
        auto fresh = std::make_unique<Components>(source_, limits_, on_event_);
        return components_.compare_exchange_strong(known, fresh.get()) ? *fresh.release() : *known;
    }

    Signal stop;
    std::atomic<bool> is_closed{false};

private:
    const std::shared_ptr<Source> source_;
    const Limits limits_;
    const OnEvent on_event_;
    std::atomic<Components *> components_{nullptr};
};

} // namespace pg_lease::detail
