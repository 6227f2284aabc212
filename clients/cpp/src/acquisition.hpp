// Takes a lease: tries, waits, and asks again after a lost answer.
// Invariant: a grant that the caller does not get is released, also if its thread is cancelled.
#pragma once

#include "runs.hpp"

namespace pg_lease::detail {

class Acquisition {
public:
    Acquisition(Shared &shared, const Names &names, const Options &options, Duration wait)
        : components_(shared.components()), stop_(shared.stop),
          claim_(names, options, components_.events.default_log), until_(after(wait)),
          may_wait_(wait > 0s) {}

    // Returns nothing if another owner has the lease, if the run is not due, or after
    // Leases::stop().
    std::shared_ptr<Tenure> acquire(Run *run) {
        std::shared_ptr<Tenure> tenure;
        const Finally unless_granted([&] {
            if (!tenure)
                clean_up();
        });
        if ((run != nullptr && !is_due(*run)) || (may_wait_ && !becomes_first()))
            return nullptr;
        if (claim_.keep)
            check_keep();
        if (!is_granted())
            return nullptr;
        tenure = std::make_shared<Tenure>(std::move(claim_), sent_, components_.events);
        return {tenure}; // a copy, because unless_granted still reads it
    }

private:
    bool is_due(Run &run) {
        return retry([&] { return run.check(claim_, new_request()); }).is_true();
    }

    bool becomes_first() {
        queue_ = components_.waits.queue_for(claim_.names);
        if (!position_.emplace(*queue_).is_admitted())
            begin_to_wait();
        return position_->wait(until_, &stop_);
    }

    // The server would refuse a wrong `keep` only at the release. This renews nothing, because the
    // owner holds nothing yet.
    void check_keep() {
        const auto check = [this](Session &session) {
            return session.query(claim_.statements->renew, claim_.for_renewal(*claim_.keep),
                                 attempt_deadline(), &stop_);
        };
        retry([&] { return components_.connections.with_session(new_request(), check); });
    }

    bool is_granted() {
        for (;;) {
            retry([this] { return confirmed(attempt()); });
            if (stop_.is_set())
                return false;
            if (may_be_held_ || now() >= until_)
                return may_be_held_;
            begin_to_wait();
            if (!permit_)
                permit_.emplace(components_.waits);
        }
    }

    // Repeats a step through an outage until the end of the wait. A call whose answer was lost gets
    // some more time: the same owner asks again, and gets the same token.
    Response retry(const std::function<Response()> &step) {
        Instant last = until_;
        while (!stop_.is_set()) {
            const Instant began = now();
            Response response = step();
            // The end of a long wait is a new outage.
            if (response.is_ok() || (response.is_missing() && now() > began + 1s))
                backoff_.reset();
            if (response.is_ok() || stop_.is_set())
                return response;
            if (response.is_missing() && last == until_ && now() >= last)
                last = now() + claim_.timeouts.in_doubt_timeout();
            if (response.is_permanent() || now() >= last)
                response.or_throw();
            if (backoff_.should_warn())
                components_.events.warn(claim_.log, "acquire",
                                        "could not acquire " + claim_.title +
                                            ", retrying: " + response.message);
            wait_for(-1, std::min(last, now() + backoff_.next_delay()), &stop_);
        }
        return {};
    }

    Instant attempt_deadline() const { return now() + claim_.timeouts.attempt_timeout(); }

    Request new_request(Use use = Use::call) const {
        const Instant until = until_ > now() ? std::max(until_, now() + slot_timeout) : never;
        Request request(use, claim_.timeouts, until, &stop_);
        if (!may_be_held_)
            request.allow_slow_connect();
        return request;
    }

    // Tries first. Then waits in the server's queue, or tries at each tick while no connection is
    // free for that. All such names have the same ticks, so that they share a statement.
    Response attempt() {
        const Instant tick = (now() / poll_interval + 1) * poll_interval;
        const bool queues =
            permit_ && now() < until_ && permit_->wait(std::min(until_, tick), &stop_);
        if (permit_ && !queues && now() < until_)
            on_poll();
        const Request request = new_request(queues ? Use::wait : Use::call);
        const auto alone = [&](Session &session) {
            // A grant after the release would keep the lease from all others until its expiry.
            const Finally if_interrupted([&] { session.abandon(); });
            return queues && now() < until_ ? wait_on(session) : try_on(session);
        };
        const bool was_in_doubt = std::exchange(may_be_held_, true);
        Response response =
            queues || was_in_doubt
                ? components_.connections.with_session(request, alone)
                : components_.batches.submit(Batches::Kind::attempt, claim_, request, alone);
        if (response.is_ok()) {
            claim_.token = response.value;
            claim_.server = response.server;
        }
        may_be_held_ =
            response.is_ok() ? !response.value.empty() : was_in_doubt || response.is_in_doubt();
        return response;
    }

    // Tells the log of the polls, and looks whether the server has room again. It ignores a
    // failure, which the next try meets, too.
    void on_poll() {
        if (components_.waits.should_warn())
            components_.events.warn(
                claim_.log, "polls",
                claim_.title +
                    " and further names are tried every 0.1 s without a place in the server's "
                    "queue, because connections are scarce: set Limits::waits to allow more");
        if (components_.waits.should_check_limit())
            components_.connections.with_session(new_request(), [this](Session &session) {
                return components_.waits.check_limit(session, attempt_deadline(), &stop_);
            });
    }

    Response try_on(Session &session) const {
        const Instant deadline = attempt_deadline();
        Values values = {claim_.name, claim_.owner, interval(claim_.timeouts.ttl)};
        Response response = session.query(claim_.statements->attempt, values, deadline, &stop_);
        if (!may_wait_ || response.sqlstate != "42501")
            return response;
        values.emplace_back(interval(0s)); // a role may have the right to wait, but not to try
        return session.query(claim_.statements->wait, values, deadline, &stop_);
    }

    Response wait_on(Session &session) {
        if (Response failure = permit_->admit_next(session, attempt_deadline(), &stop_);
            !failure.is_ok())
            return failure;
        Values values = {claim_.name, claim_.owner, interval(claim_.timeouts.ttl), std::nullopt};
        if (until_ != never)
            values.back() = interval(std::max<Duration>(until_ - now(), 0s));
        const Response response = session.query_once(
            claim_.statements->wait, values, until_ == never ? never : until_ + wait_slack, &stop_);
        // A time limit of the server for statements or locks is no outage, nor is an old snapshot.
        return response.has_sqlstate({"57014", "55P03", "40001"}) ? try_on(session) : response;
    }

    // The grant came at some time between the request and its answer. After a long wait only a
    // renewal tells how much time is left.
    Response confirmed(Response response) {
        const Timeouts &timeouts = claim_.timeouts;
        if (response.is_ok() && may_be_held_ &&
            now() - response.sent > timeouts.renewal_interval()) {
            const Request request(Use::call, timeouts, now() + timeouts.renewal_interval(), &stop_);
            response = components_.connections.with_session(request, [&](Session &session) {
                return session.query(claim_.statements->renew, claim_.for_renewal(timeouts.ttl),
                                     request.until, &stop_);
            });
            if (response.value == "f")
                release(); // of several leases, some may be left
        }
        sent_ = response.sent;
        return response;
    }

    void begin_to_wait() {
        if (!std::exchange(has_waited_, true))
            watched_ = components_.nesting.watch(claim_);
    }

    void clean_up() {
        const Finally last([this] { claim_.log->end_call(); });
        if (may_be_held_)
            release();
    }

    // Changes the owner, because the release can go on in the background.
    void release() {
        claim_.token.clear(); // it may be that of an earlier tenure
        Release release = {claim_, after(claim_.timeouts.ttl), false};
        release.claim.keep.reset();
        if (now() - cancel_timeout < stop_.set_at()) {
            components_.releases.release(std::move(release), now() + cleanup_timeout);
        } else { // the caller has waited long enough for an unresponsive server
            release.drain_timeout = cleanup_timeout;
            components_.releases.postpone(std::move(release), Release::State::deferred);
        }
        claim_.owner = unique_owner();
        may_be_held_ = false;
    }

    Components &components_;
    const Signal &stop_;
    Claim claim_;
    const Instant until_; // end of the wait
    const bool may_wait_;
    std::shared_ptr<Queue> queue_;
    std::optional<Queue::Slot> position_;
    std::optional<Waits::Permit> permit_;
    Backoff backoff_{500ms, 30s};
    Instant sent_ = 0s; // the ttl counts from then
    std::shared_ptr<Nesting::Wait> watched_;
    bool has_waited_ = false;
    bool may_be_held_ = false;
};

} // namespace pg_lease::detail
