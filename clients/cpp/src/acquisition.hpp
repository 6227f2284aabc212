// Takes a lease: tries, waits, and asks again after a lost answer.
// Invariant: a grant that the caller does not get is released, also if its thread is cancelled.
#pragma once

#include "parts.hpp"
#include "runs.hpp"

namespace pg_lease::detail {

class Acquisition {
public:
    Acquisition(Shared &shared, const Names &names, const Options &options, Duration wait)
        : parts_(shared.parts()), stop_(shared.stop),
          claim_(names, options, parts_.events.default_log), until_(after(wait)),
          may_wait_(wait > 0s) {}

    // Returns nothing if another owner has the lease, if the run is not due, or after
    // Leases::stop().
    std::shared_ptr<Tenure> take(Run *run) {
        std::shared_ptr<Tenure> tenure;
        const Finally unless_granted([&] {
            if (!tenure)
                give_up();
        });
        if ((run != nullptr && !is_due(*run)) || (may_wait_ && !becomes_first()))
            return nullptr;
        if (claim_.keep)
            check_keep();
        if (!is_granted())
            return nullptr;
        tenure = std::make_shared<Tenure>(std::move(claim_), sent_, parts_.events);
        return {tenure}; // a copy, because unless_granted still reads it
    }

private:
    bool is_due(Run &run) {
        return persist([&] { return run.check(claim_, demand()); }).is_true();
    }

    bool becomes_first() {
        queue_ = parts_.waits.queue_for(claim_.names);
        if (!turn_.emplace(*queue_).has_come())
            begin_to_wait();
        return turn_->comes(until_, &stop_);
    }

    // The server would refuse a wrong `keep` only at the release. This renews nothing, because the
    // owner holds nothing yet.
    void check_keep() {
        const auto check = [this](Session &session) {
            return session.ask(claim_.statements->renew, claim_.for_renewal(*claim_.keep),
                               now() + claim_.times.attempt_timeout(), &stop_);
        };
        persist([&] { return parts_.connections.with(demand(), check); });
    }

    bool is_granted() {
        for (;;) {
            persist([this] { return confirmed(ask()); });
            if (stop_.is_given())
                return false;
            if (may_be_held_ || now() >= until_)
                return may_be_held_;
            begin_to_wait();
            if (!place_)
                place_.emplace(parts_.waits);
        }
    }

    // Repeats a step through an outage until the end of the wait. A call whose answer was lost gets
    // some more time: the same owner asks again, and gets the same token.
    Answer persist(const std::function<Answer()> &step) {
        Instant last = until_;
        while (!stop_.is_given()) {
            const Instant began = now();
            Answer answer = step();
            // The end of a long wait is a new outage.
            if (answer.is_result() || (answer.kind == Answer::Kind::none && now() > began + 1s))
                outage_.end();
            if (answer.is_result() || stop_.is_given())
                return answer;
            if (answer.kind == Answer::Kind::none && last == until_ && now() >= last)
                last = now() + claim_.times.in_doubt_timeout();
            if (answer.is_final() || now() >= last)
                answer.or_throw();
            if (outage_.is_news())
                parts_.events.note(claim_.log, "acquire",
                                   "could not acquire " + claim_.title +
                                       ", retrying: " + answer.message);
            wait_for(-1, std::min(last, now() + outage_.add()), &stop_);
        }
        return {};
    }

    Demand demand() const {
        Demand wanted(claim_.times, until_ > now() ? std::max(until_, now() + 1s) : never, &stop_);
        if (!may_be_held_)
            wanted.allow_slow_login();
        return wanted;
    }

    // Tries first. Then waits in the server's queue, or tries at each tick while no connection is
    // free for that. All such names have the same ticks, so that they share a statement.
    Answer ask() {
        const Instant tick = (now() / poll_interval + 1) * poll_interval;
        const bool queues =
            place_ && now() < until_ && place_->comes(std::min(until_, tick), &stop_);
        if (place_ && !queues && now() < until_)
            note_poll();
        Demand wanted = demand();
        wanted.use = queues ? Demand::Use::wait : Demand::Use::call;
        const auto alone = [&](Session &session) {
            // A grant after the release would keep the lease from all others until its expiry.
            const Finally if_interrupted([&] { session.abandon(); });
            return queues && now() < until_ ? queue_over(session) : try_over(session);
        };
        const bool was_in_doubt = std::exchange(may_be_held_, true);
        Answer answer = queues || was_in_doubt
                            ? parts_.connections.with(wanted, alone)
                            : parts_.batches.ask(Batches::Kind::take, claim_, wanted, alone);
        if (answer.is_result()) {
            claim_.token = answer.value;
            claim_.server = answer.server;
        }
        may_be_held_ =
            answer.is_result() ? !answer.value.empty() : was_in_doubt || answer.is_in_doubt();
        return answer;
    }

    // Tells the log of the polls, and looks whether the server has room again. It ignores a
    // failure, which the next try meets, too.
    void note_poll() {
        if (parts_.waits.is_polling_news())
            parts_.events.note(
                claim_.log, "polls",
                claim_.title +
                    " and further names are tried every 0.1 s without a place in the server's "
                    "queue, because connections are scarce: set Limits::waits to allow more");
        if (parts_.waits.should_ask_again())
            parts_.connections.with(demand(), [this](Session &session) {
                return parts_.waits.ask_for_room(session, now() + claim_.times.attempt_timeout(),
                                                 &stop_);
            });
    }

    Answer try_over(Session &session) const {
        const Instant limit = now() + claim_.times.attempt_timeout();
        Values values = {claim_.name, claim_.owner, interval(claim_.times.ttl)};
        Answer answer = session.ask(claim_.statements->take, values, limit, &stop_);
        if (!may_wait_ || answer.sqlstate != "42501")
            return answer;
        values.emplace_back(interval(0s)); // a role may have the right to wait, but not to try
        return session.ask(claim_.statements->wait, values, limit, &stop_);
    }

    Answer queue_over(Session &session) {
        const Instant limit = now() + claim_.times.attempt_timeout();
        if (Answer failure = place_->make_room(session, limit, &stop_); !failure.is_result())
            return failure;
        Values values = {claim_.name, claim_.owner, interval(claim_.times.ttl), std::nullopt};
        if (until_ != never)
            values.back() = interval(std::max<Duration>(until_ - now(), 0s));
        const Answer answer = session.ask_once(
            claim_.statements->wait, values, until_ == never ? never : until_ + wait_slack, &stop_);
        // A time limit of the server for statements or locks is no outage, nor is an old snapshot.
        return answer.has_sqlstate({"57014", "55P03", "40001"}) ? try_over(session) : answer;
    }

    // The grant came at some time between the request and its answer. After a long wait only a
    // renewal tells how much time is left.
    Answer confirmed(Answer answer) {
        const Times &times = claim_.times;
        if (answer.is_result() && may_be_held_ && now() - answer.sent > times.renewal_interval()) {
            const Demand wanted(times, now() + times.renewal_interval(), &stop_);
            answer = parts_.connections.with(wanted, [&](Session &session) {
                return session.ask(claim_.statements->renew, claim_.for_renewal(times.ttl),
                                   wanted.until, &stop_);
            });
            if (answer.value == "f")
                release(); // of several leases, some may be left
        }
        sent_ = answer.sent;
        return answer;
    }

    void begin_to_wait() {
        if (!std::exchange(has_waited_, true))
            watched_ = parts_.nesting.watch(claim_);
    }

    void give_up() {
        const Finally last([this] { claim_.log->end_call(); });
        if (may_be_held_)
            release();
    }

    // Changes the owner, because the release can go on in the background.
    void release() {
        claim_.token.clear(); // it may be that of an earlier tenure
        Release release = {claim_, after(claim_.times.ttl), false};
        release.claim.keep.reset();
        if (now() - cancel_timeout < stop_.given_at()) {
            parts_.releases.release(std::move(release), now() + cleanup_timeout);
        } else { // the caller has waited long enough for an unresponsive server
            release.drain_time = cleanup_timeout;
            parts_.releases.release_later(std::move(release));
        }
        claim_.owner = unique_owner();
        may_be_held_ = false;
    }

    Parts &parts_;
    const Signal &stop_;
    Claim claim_;
    const Instant until_; // end of the wait
    const bool may_wait_;
    std::shared_ptr<Queue> queue_;
    std::optional<Queue::Turn> turn_;
    std::optional<Waits::Place> place_;
    Outage outage_{500ms, 30s};
    Instant sent_ = 0s; // the ttl counts from then
    std::shared_ptr<Nesting::Wait> watched_;
    bool has_waited_ = false;
    bool may_be_held_ = false;
};

} // namespace pg_lease::detail
