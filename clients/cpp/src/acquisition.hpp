// Takes a lease: tries, waits, and asks again after a lost answer.
// Invariant: a grant that the caller does not get is released.
#pragma once

#include "parts.hpp"

namespace pg_lease::detail {

class Acquisition {
public:
    Acquisition(Shared &shared, const Names &names, const Options &options, Instant until)
        : parts_(shared.parts()), stop_(shared.stop), log_(options.log), claim_(names, options),
          until_(until), may_wait_(until > now()), keep_is_checked_(!options.keep) {}

    // Returns nothing if another owner has the lease, or if Leases::stop() has ended the wait.
    std::shared_ptr<Tenure> run() {
        parts_.tidy();
        if (may_wait_ && !becomes_first())
            return nullptr;
        while (!stop_.is_given()) {
            const Answer answer = confirmed(ask());
            if (stop_.is_given())
                break;
            if (!answer.is_result())
                prepare_retry(answer);
            else if (may_be_held_)
                return std::make_shared<Tenure>(std::move(claim_), log_, sent_, parts_.listeners);
            else if (now() >= until_)
                return nullptr;
            else
                prepare_wait();
        }
        if (may_be_held_)
            release();
        return nullptr;
    }

private:
    bool becomes_first() {
        queue_ = parts_.waits.queue_for(claim_.names);
        if (!turn_.emplace(*queue_).has_come())
            warn_of_own_lease();
        return turn_->comes(until_, &stop_);
    }

    void prepare_wait() {
        outage_.end();
        warn_of_own_lease();
        if (!wait_connection_)
            wait_connection_.emplace(parts_.waits.connections);
    }

    void warn_of_own_lease() {
        if (std::exchange(has_looked_for_own_, true))
            return;
        for (const auto &tenure : parts_.clock.tenures()) {
            if (tenure->taken_by != std::this_thread::get_id() || tenure->is_over)
                continue;
            for (const std::string &name : tenure->claim.names)
                if (claim_.names.count(name) > 0)
                    return write_log(log_,
                                     "this thread waits for " + title_of({name}) +
                                         ", which it has taken itself: leases are not reentrant");
        }
    }

    // Tries first. Then waits in the server's queue, or tries again while no connection is free for
    // that.
    Answer ask() {
        const bool waits = wait_connection_ && now() < until_;
        if (waits && !wait_connection_->has_come() && claim_.is_single) {
            sent_ = now();
            // A refusal may concern only another name, or only lease_try.
            if (Answer answer = parts_.waits.try_with_others(claim_, stop_); !answer.is_final())
                return noted(std::move(answer));
        }
        const bool queues =
            waits && wait_connection_->comes(std::min(until_, now() + 100ms), &stop_);
        return parts_.calls.with(queues ? Calls::Use::wait : Calls::Use::call, claim_.times,
                                 until_ > now() ? std::max(until_, now() + 1s) : never, &stop_,
                                 [&](Session &session) {
                                     Answer answer = ask_over(session, queues);
                                     // A grant after the release would keep the lease from all
                                     // others until its expiry.
                                     session.abandon();
                                     return answer;
                                 });
    }

    Answer ask_over(Session &session, bool queues) {
        claim_.schema = session.schema();
        // The server would refuse a wrong `keep` only at the release. This renews nothing, because
        // the owner holds nothing yet.
        if (!keep_is_checked_) {
            Answer answer = session.ask(claim_.statements->renew, claim_.for_renewal(*claim_.keep),
                                        now() + claim_.times.call_limit(), &stop_);
            if (answer.kind == Answer::Kind::none)
                allow_retries();
            if (!answer.is_result())
                return answer;
            keep_is_checked_ = true;
        }
        sent_ = now();
        if (!queues || until_ <= sent_)
            return noted(try_over(session));
        const Answer answer = until_ == never
                                  ? wait_over(session, std::nullopt, never)
                                  : wait_over(session, interval(until_ - sent_), until_ + 5s);
        // A time limit of the server for statements or locks is no outage.
        return noted(answer.has_sqlstate({"57014", "55P03"}) ? try_over(session) : answer);
    }

    Answer try_over(Session &session) const {
        const Instant limit = now() + claim_.times.call_limit();
        Answer answer =
            session.ask(claim_.statements->take,
                        {claim_.name, claim_.owner, interval(claim_.times.ttl)}, limit, &stop_);
        // A role may have the right to wait, but not to try.
        if (may_wait_ && answer.sqlstate == "42501")
            return wait_over(session, interval(0s), limit);
        return answer;
    }

    Answer wait_over(Session &session, const std::optional<std::string> &wait,
                     Instant limit) const {
        return session.ask(claim_.statements->wait,
                           {claim_.name, claim_.owner, interval(claim_.times.ttl), wait}, limit,
                           &stop_);
    }

    Answer noted(Answer answer) {
        if (answer.is_result()) {
            claim_.token = answer.value;
            may_be_held_ = !claim_.token.empty();
        } else if (answer.kind == Answer::Kind::none) {
            may_be_held_ = true;
            allow_retries(); // the same owner asks again, and gets the same token
        }
        return answer;
    }

    void allow_retries() {
        if (now() >= until_ && until_retries_ == 0s)
            until_retries_ = now() + std::min<Duration>(claim_.times.ttl, 5s);
    }

    // The grant came at some time between the request and its answer. After a long wait only a
    // renewal tells how much time is left.
    Answer confirmed(Answer answer) {
        if (!answer.is_result() || !may_be_held_ ||
            now() - sent_ <= claim_.times.between_renewals())
            return answer;
        sent_ = now();
        answer = parts_.calls.ask(claim_.statements->renew, claim_.for_renewal(claim_.times.ttl),
                                  claim_.times, sent_ + claim_.times.between_renewals());
        if (answer.value == "f")
            release(); // of several leases, some may be left
        return answer;
    }

    // Throws the error if it is final, or if the time to wait is over. Else pauses.
    void prepare_retry(const Answer &answer) {
        const Instant last = std::max(until_, until_retries_);
        if (answer.is_final() || now() >= last) {
            if (may_be_held_)
                release();
            answer.or_throw();
        }
        if (outage_.is_news())
            write_log(log_, "could not acquire " + claim_.title + ", retrying: " + answer.message);
        wait_for(-1, std::min(last, now() + outage_.add()), &stop_);
    }

    // Changes the owner, because the release can go on in the background.
    void release() {
        claim_.token.clear(); // it may be that of an earlier tenure
        Claim ended = claim_;
        ended.keep.reset();
        parts_.releases.release(ended, now() + 1s, after(claim_.times.ttl), log_);
        claim_.owner = unique_owner();
        may_be_held_ = false;
    }

    Parts &parts_;
    const Signal &stop_;
    const Log &log_;
    Claim claim_;
    std::shared_ptr<Queue> queue_;
    std::optional<Queue::Turn> turn_;
    std::optional<Queue::Turn> wait_connection_;
    Outage outage_{500ms, 30s};
    Instant until_;              // end of the wait
    Instant until_retries_ = 0s; // end of the retries after a lost answer
    Instant sent_ = 0s;
    bool may_wait_;
    bool keep_is_checked_;
    bool has_looked_for_own_ = false;
    bool may_be_held_ = false;
};

} // namespace pg_lease::detail
