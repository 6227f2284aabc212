// Acquires a lease: attempts, waits, and retries while an attempt is in doubt.
// Invariant: a lease that is granted but does not reach the caller is released, and a waiter
// that gives up removes its place, even if the caller's thread is cancelled.
#pragma once

#include "runs.hpp"

namespace pg_lease::detail {

// The acquiring state of one lease. Only the caller's thread uses it.
class Acquisition {
public:
    Acquisition(Shared &shared, const Names &names, const Options &options, Duration wait)
        : components_(shared.components()), stop_(shared.stop),
          claim_(names, options, components_.events.default_log), until_(after(wait)),
          may_wait_(wait > 0s) {}

    // Like acquire(), but also returns nothing if the run is not due. A recovery period delays a
    // periodic job that has no wait. Any other call may be serving a request, so it throws.
    std::shared_ptr<Tenure> acquire_for_job(Run *run) {
        is_job_ = true;
        run_ = run;
        return acquire();
    }

    // Returns nothing if the server refuses the lease, or after Leases::stop().
    std::shared_ptr<Tenure> acquire() {
        std::shared_ptr<Tenure> tenure;
        const Finally unless_granted([&] {
            if (tenure)
                return;
            const Finally last([this] { claim_.log->end_call(); });
            if (may_be_held_ || place_)
                release();
        });
        if (run_ != nullptr && !is_due(*run_))
            return nullptr;
        if (may_wait_ && !wait_until_first() && !components_.recovery.is_possible())
            return nullptr; // Otherwise, even a waiter that never came first makes an attempt.
        if (claim_.keep)
            check_keep();
        if (const auto sent = attempt_until_granted())
            tenure = std::make_shared<Tenure>(std::move(claim_), *sent, components_.events);
        else if (recovery_end_ != 0s)
            report_recovery();
        return {tenure}; // This must be a copy, because unless_granted still reads it.
    }

    // Returns the error for a caller that acquire() has refused.
    NotAcquired refusal() const {
        if (recovery_end_ == 0s)
            return NotAcquired("not available: " + claim_.title +
                               " (query the view leases to see if it is held)");
        return NotAcquired(recovery_refusal(claim_.title, recovery_end_),
                           std::chrono::system_clock::now() + (recovery_end_ - now()));
    }

private:
    enum class Method { plain, poll, block };

    bool is_due(Run &run) {
        return retry([&] { return run.check(claim_, new_request()); }).is_true();
    }

    bool wait_until_first() {
        queue_ = components_.waits.queue_for(claim_.names);
        if (!position_.emplace(*queue_).is_admitted())
            watch_for_deadlock();
        return position_->wait(until_, &stop_);
    }

    // Validates `keep` now, because the server would otherwise reject it only at the release.
    void check_keep() {
        const auto check = [this](Session &session) {
            Response response = session.require(claim_.is_run, new_request());
            if (response.is_ok())
                response = session.query(sql::check_keep, {interval(*claim_.keep)},
                                         attempt_deadline(), &stop_);
            if (response.has_sqlstate({"22"}))
                response.message +=
                    " (while checking the option keep, which has the limits of a TTL)";
            return response;
        };
        retry([&] { return components_.connections.with_session(new_request(), check); });
    }

    // Returns the time from which the TTL counts, or nothing if the caller does not get the lease.
    std::optional<Instant> attempt_until_granted() {
        for (;;) {
            const Response response = retry([this] { return confirmed(attempt_in_order()); });
            if (stop_.is_set())
                return std::nullopt;
            if (may_be_held_) {
                shorten_keep();
                return response.sent;
            }
            if (delay(response.recovery_end))
                continue;
            // Only a plain attempt can tell whether a wait has ended within a recovery period.
            if (now() >= until_ && !(has_blocked_ && components_.recovery.is_possible())) {
                recovery_end_ = response.recovery_end;
                return std::nullopt;
            }
            watch_for_deadlock();
            is_waiting_ = true;
        }
    }

    // Sleeps without a connection, and returns true, if a periodic job has to repeat its refused
    // attempt: during a recovery period, and afterwards while another period of the job is running.
    bool delay(Instant recovery_end) {
        const bool is_recovering = recovery_end != 0s;
        if (may_wait_ || run_ == nullptr || !run_->is_periodic() || !(is_recovering || is_delayed_))
            return false;
        if (!std::exchange(is_delayed_, true))
            components_.events.warn(claim_.log, "delay " + claim_.title,
                                    claim_.title +
                                        " is delayed: " + describe_recovery(recovery_end));
        retry_until_ = std::max(recovery_end, now()) + delayed_outage_timeout;
        if (is_recovering)
            wait_for(-1, std::min(recovery_end, now() + recovery_check_interval), &stop_);
        else if (retry([this] { return run_->check_delayed(claim_, new_request()); }).is_true())
            wait_for(-1, now() + delayed_poll_interval, &stop_);
        else
            return false;
        return true;
    }

    // `keep` counts from the grant, so after a delay it would block the job's next period.
    void shorten_keep() {
        if (is_delayed_ && claim_.keep > min_delayed_keep)
            claim_.keep = std::max(*claim_.keep - (now() - claim_.began), min_delayed_keep);
    }

    void report_recovery() {
        const std::string message = recovery_refusal(claim_.title, recovery_end_);
        if (is_job_)
            throw Error(message, "57P03");
        if (components_.recovery.should_warn(recovery_end_))
            components_.events.warn(claim_.log, "recovery", message);
    }

    // Retries a step through an outage until retry_until_. After a lost response it continues for
    // the in-doubt timeout, because the same owner gets the same token if it was granted the lease.
    Response retry(const std::function<Response()> &step) {
        Instant last = retry_until_;
        while (!stop_.is_set()) {
            const Instant began = now();
            Response response = step();
            // If the connection broke after a long wait, that is a new outage.
            if (response.is_ok() || (response.is_missing() && now() > began + backoff_reset_delay))
                backoff_.reset();
            if (response.is_ok() || stop_.is_set())
                return response;
            if (response.kind != Response::Kind::no_slot) // The outage may be a failover.
                components_.recovery.set_possible(true);
            if (response.is_missing() && last == retry_until_ && now() >= last)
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

    // The library must not commit it, because the application may mean to roll it back.
    void warn_of_open_transaction() {
        if (claim_.server && claim_.server->is_in_transaction)
            components_.events.warn(claim_.log, "transaction",
                                    "a new connection has an open transaction, so its leases and "
                                    "runs are not committed, and jobs may run again: send COMMIT "
                                    "in the function that sent BEGIN");
    }

    Instant attempt_deadline() const { return now() + claim_.timeouts.attempt_timeout(); }

    Request new_request(Use use = Use::call) const {
        const Instant until = until_ > now() ? std::max(until_, now() + min_queue_timeout) : never;
        Request request(use, claim_.timeouts, until, &stop_);
        if (!may_be_held_)
            request.allow_slow_connect();
        return request;
    }

    // Only the first attempt needs the order, because a waiter notices the release anyway.
    Response attempt_in_order() {
        if (is_waiting_)
            return attempt();
        return components_.batches.order().attempt(claim_, [this] { return attempt(); });
    }

    // Waits until the next attempt is due, and chooses how to make it. The first is a lease_try.
    // Later ones block in the server's queue, or else poll with a place, or else repeat the
    // lease_try. A wait that has ended does not create a place.
    Method next_method() {
        if (!is_waiting_)
            return Method::plain;
        if (now() < until_ && wait_for_permit_or_poll())
            return Method::block;
        if (!may_poll(*claim_.server) || (!place_ && now() >= until_))
            return Method::plain;
        if (!place_)
            place_.emplace(components_.places);
        return Method::poll;
    }

    Response attempt_on(Session &session, Method method, const Request &request) {
        // Cancel an interrupted statement, because a grant after the cleanup would block others
        // until the lease expires.
        const Finally if_interrupted([&] { session.abandon(); });
        if (Response refusal = session.require(claim_.is_run, request); !refusal.is_ok())
            return refusal;
        if (method == Method::poll && may_poll(*session.server))
            return poll_on(session);
        return method == Method::block && now() < until_ ? wait_on(session) : try_on(session);
    }

    Response attempt() {
        const Method method = next_method();
        const bool may_block = method == Method::block;
        Request request = new_request(may_block ? Use::wait : Use::call);
        request.is_poll = is_waiting_ && !may_block;
        const auto alone = [&](Session &session) { return attempt_on(session, method, request); };
        has_blocked_ = may_block;
        const bool was_in_doubt = std::exchange(may_be_held_, true);
        const auto kind = method == Method::poll ? Batches::Kind::poll : Batches::Kind::attempt;
        Response response = may_block || was_in_doubt
                                ? components_.connections.with_session(request, alone)
                                : components_.batches.submit(kind, claim_, request, alone);
        if (response.is_ok()) {
            claim_.token = response.value;
            claim_.server = response.server;
            warn_of_open_transaction();
            if (method == Method::poll)
                place_->update(response.position);
        }
        if (response.is_ok() && !may_block)
            components_.recovery.set_possible(response.recovery_end != 0s);
        if (was_in_doubt && response.recovery_end != 0s && response.value.empty())
            release(); // A recovery period refuses even the holder.
        may_be_held_ =
            response.is_ok() ? !response.value.empty() : was_in_doubt || response.is_in_doubt();
        if (response.is_missing())
            unanswered_ = response.message;
        else if (unanswered_ && response.is_ok() && !may_be_held_ && response.recovery_end == 0s)
            return explained(std::move(response));
        return response;
    }

    // An unanswered attempt that is stuck in its commit refuses the later ones. Nobody runs the job
    // then, so the call fails as in an outage, unless the lease is visibly taken.
    Response explained(Response refusal) {
        const auto is_taken = [this](Session &session) {
            return session.query(sql::is_taken, {array_of(claim_.names), claim_.owner},
                                 attempt_deadline(), &stop_);
        };
        if (components_.connections.with_session(new_request(), is_taken).is_true())
            unanswered_.reset();
        if (!unanswered_ || now() < until_)
            return refusal;
        may_be_held_ = true;
        return no_response(*unanswered_);
    }

    bool may_poll(const Server &server) const {
        return claim_.is_single ? server.may_poll_one : server.may_poll_all;
    }

    // The first poll is due immediately, so that the place has the waiter's true arrival.
    Instant next_poll() const {
        if (!may_poll(*claim_.server))
            return next_tick(poll_interval);
        return place_ ? place_->next_poll() : now();
    }

    // Returns true as soon as this waiter may block, or false when its next poll is due.
    bool wait_for_permit_or_poll() {
        Waits &waits = components_.waits;
        const Instant due = std::min(until_, next_poll());
        if (claim_.server->prefers_polling && may_poll(*claim_.server) && waits.is_adaptive()) {
            permit_.reset();
            wait_for(-1, due, &stop_);
            return false;
        }
        if (!permit_)
            permit_.emplace(waits);
        if (permit_->wait(due, &stop_))
            return true;
        // An error of this check is ignored, because the next attempt will meet it, too.
        if (now() < until_ && waits.should_check_limit())
            components_.connections.with_session(new_request(), [&](Session &session) {
                return waits.check_limit(session, attempt_deadline(), &stop_);
            });
        return false;
    }

    // Repeats the poll after a deadlock, which is not an outage.
    Response poll_on(Session &session) const {
        const Instant deadline = attempt_deadline();
        const auto query = [&](const char *sql, const Values &values) {
            for (;;) {
                Response response = session.query(sql, values, deadline, &stop_);
                if (response.sqlstate != "40P01" || time_left(deadline, &stop_) <= 0s)
                    return response;
            }
        };
        const std::string ttl = interval(claim_.timeouts.ttl);
        if (!claim_.is_single)
            return read_poll_all(query(sql::poll_all, {claim_.name, claim_.owner, ttl}));
        const Values arrays = {array_of(claim_.names), array_of(std::array{claim_.owner}),
                               array_of(std::array{ttl})};
        return read_poll_each(query(sql::poll_each, arrays), 1).front();
    }

    Response try_on(Session &session) const {
        const Instant deadline = attempt_deadline();
        Values values = {claim_.name, claim_.owner, interval(claim_.timeouts.ttl)};
        Response response = session.query(claim_.statements->attempt, values, deadline, &stop_);
        if (!may_wait_ || response.sqlstate != "42501")
            return with_recovery_end(std::move(response));
        // The role may be allowed to wait, but not to try.
        response = with_recovery_end(session.query(sql::recovery_left, {}, deadline, &stop_));
        if (!response.is_ok() || response.recovery_end != 0s)
            return response;
        values.emplace_back(interval(0s));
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
        // The server's statement or lock timeout is not an outage, and neither is an old snapshot.
        return response.has_sqlstate({"57014", "55P03", "40001"}) ? try_on(session) : response;
    }

    // Renews a lease whose grant took long. It was granted at some point between the request and
    // the response, so only a renewal shows how much of the TTL is left.
    Response confirmed(Response response) {
        const Timeouts &timeouts = claim_.timeouts;
        if (response.is_ok() && may_be_held_ &&
            now() - response.sent > timeouts.confirm_timeout()) {
            const Request request(Use::call, timeouts, now() + timeouts.confirm_timeout(), &stop_);
            response = components_.connections.with_session(request, [&](Session &session) {
                return session.query(sql::renew,
                                     {array_of(claim_.names), claim_.owner, interval(timeouts.ttl),
                                      claim_.token_array()},
                                     request.until, &stop_);
            });
            if (response.value == "f")
                release(); // Of several leases, some may still be held.
        }
        return response;
    }

    void watch_for_deadlock() {
        if (!std::exchange(has_waited_, true))
            deadlock_watch_ = components_.nesting.watch(claim_);
    }

    // Releases whatever this owner may hold, which also removes its place. It then switches to a
    // new owner, because the release can continue in the background.
    void release() {
        claim_.token.reset(); // The token may belong to an earlier tenure.
        Release release = {claim_, /*tenure=*/nullptr, /*owes_event=*/false};
        release.claim.keep.reset();
        if (!may_be_held_) {
            components_.releases.remove_place(std::move(release));
        } else if (now() - cancel_timeout < stop_.set_at()) {
            components_.releases.release(std::move(release), now() + cleanup_timeout);
        } else { // The caller has already waited for the whole cancel timeout.
            release.drain_timeout = cleanup_timeout;
            components_.releases.postpone(std::move(release), Release::State::deferred);
        }
        claim_.owner = unique_owner();
        may_be_held_ = false;
        unanswered_.reset();
        place_.reset();
    }

    Components &components_;
    const Signal &stop_;
    Claim claim_;
    const Instant until_; // The wait ends at this time.
    const bool may_wait_;
    Instant retry_until_ = until_; // An outage is retried until this time.
    Instant recovery_end_ = 0s;    // It is zero unless a recovery period has refused the call.
    bool is_job_ = false;
    Run *run_ = nullptr;
    std::shared_ptr<Queue> queue_;
    std::optional<Queue::Slot> position_;
    std::optional<Waits::Permit> permit_;
    std::optional<Place> place_;
    Backoff backoff_{acquire_backoff, max_backoff};
    std::shared_ptr<Nesting::Wait> deadlock_watch_;
    bool has_waited_ = false;
    bool is_waiting_ = false;  // The server has refused an attempt, and the caller waits.
    bool has_blocked_ = false; // The last attempt blocked in the server's queue.
    bool is_delayed_ = false;
    // The lease has been granted, or an attempt is in doubt.
    bool may_be_held_ = false;
    // This is the error of an attempt without a response, which may still be in the way.
    std::optional<std::string> unanswered_;
};

} // namespace pg_lease::detail
