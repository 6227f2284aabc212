#include "leasectl/run/renewals.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

Statement renewal_of(const Tenure &tenure) {
    return {shared_sql::renew,
            {array_literal(tenure.names), tenure.owner, interval_literal(tenure.ttl),
             array_literal(tenure.tokens)}};
}

Renewals::Renewals(Session &session, Tenure &tenure, const ConnectionOptions &options)
    : session_(session), replacement_(options, session.timeout()), tenure_(tenure),
      outage_(options.verbose) {}

Renewals::Result Renewals::receive() {
    Result result = Result::none;
    if (const std::optional<Response> response = session_.advance())
        result = handle(*response);
    replace_if_overdue();
    if (session_.state() == Session::State::closed && boot_now() >= open_at_) {
        session_.open();
        renew_now_ = true;
    }
    return result;
}

void Renewals::renew_if_due() {
    const Usec now = boot_now();
    if (session_.state() == Session::State::idle && (renew_now_ || now >= tenure_.renew_at())) {
        renew_now_ = false;
        sent_at_ = now;
        // The timeout grows, because a new connection does not help if only the commits are slow.
        replace_at_ = now + std::max(renewal_timeout(tenure_.ttl), 2 * last_wait_);
        session_.send(renewal_of(tenure_), sent_at_ + slow_response_timeout(tenure_.ttl));
    }
}

Renewals::Result Renewals::handle(const Response &response) {
    const Usec now = boot_now();
    if (!response.ok) {
        if (response.timed_out_after > 0) {
            latency_.add(response.timed_out_after); // the renewal took at least this long
            has_timed_out_ = true;
            if (replace_at_ != never)
                last_wait_ = response.timed_out_after;
        }
        reconnect(response.error);
        return Result::none;
    }
    if (!response.is_true())
        return Result::lost;
    min_remaining_ = std::min(min_remaining_, tenure_.deadline() - now);
    last_wait_ = response_time_ = now - sent_at_;
    latency_.add(response_time_);
    succeeded_++;
    tenure_.counted_from = sent_at_;
    if (outage_.was_reported())
        say("renewed again, so the lease is still held; the earlier error was: " +
            outage_.reason());
    outage_.end();
    has_timed_out_ = false;
    return Result::renewed;
}

// Retries immediately after the first failure, because a new connection usually succeeds. After
// that it backs off, but leaves time for several retries before the command has to stop.
void Renewals::reconnect(const std::string &why) {
    const Usec now = boot_now();
    const Usec left = tenure_.deadlines().term_at - now;
    open_at_ = now;
    if (outage_.is_ongoing())
        open_at_ += std::min(outage_.backoff(min_backoff),
                             std::clamp(left / 10, min_backoff, max_renewal_backoff));
    if (outage_.add(why))
        say("could not renew, retrying: " + why);
    session_.close();
}

void Renewals::replace_if_overdue() {
    const Usec now = boot_now();
    if (session_.state() != Session::State::busy) {
        replace_at_ = never;
        replacement_.close();
    } else if (replacement_.state() == Session::State::closed) {
        if (now >= replace_at_)
            replacement_.open();
    } else if (replacement_.advance()) { // it could not be opened
        replace_at_ = now + std::min((now - sent_at_) / 4, max_renewal_backoff);
    } else if (replacement_.state() == Session::State::idle) {
        handle(session_.timed_out());
        session_.take_over(replacement_);
        replace_at_ = never;
        renew_now_ = true;
    }
}

Usec Renewals::next() const {
    switch (session_.state()) {
    case Session::State::closed:
        return open_at_;
    case Session::State::idle:
        return tenure_.renew_at();
    case Session::State::busy:
        return std::min(session_.deadline(), replacement_.state() == Session::State::closed
                                                 ? replace_at_
                                                 : replacement_.deadline());
    case Session::State::opening:
        break;
    }
    return session_.deadline();
}

} // namespace leasectl
