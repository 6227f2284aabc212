#include "leasectl/run/renewals.hpp"

#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

Statement renewal_of(const Tenure &tenure) {
    return {for_each_lease("@.lease_renew(l.name, $3, $4::pg_catalog.interval, l.token)"),
            lease_parameters(tenure, interval_literal(tenure.ttl))};
}

Renewals::Renewals(Session &session, Tenure &tenure, bool verbose)
    : session_(session), tenure_(tenure), outage_(verbose) {}

Renewals::Result Renewals::receive() {
    Result result = Result::none;
    if (const std::optional<Response> response = session_.advance())
        result = handle(*response);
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
        session_.send(renewal_of(tenure_), sent_at_ + slow_response_timeout(tenure_.ttl));
    }
}

Renewals::Result Renewals::handle(const Response &response) {
    const Usec now = boot_now();
    if (!response.ok) {
        if (response.timed_out_after > 0) {
            latency_.add(response.timed_out_after); // the renewal took at least this long
            has_timed_out_ = true;
        }
        reconnect(response.error);
        return Result::none;
    }
    if (!response.is_true())
        return Result::lost;
    min_remaining_ = std::min(min_remaining_, tenure_.deadline() - now);
    latency_.add(now - sent_at_);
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
        open_at_ += std::min(outage_.backoff(min_backoff), std::max(left / 10, min_backoff));
    if (outage_.add(why))
        say("could not renew, retrying: " + why);
    session_.close();
}

Usec Renewals::next() const {
    switch (session_.state()) {
    case Session::State::closed:
        return open_at_;
    case Session::State::idle:
        return tenure_.renew_at();
    case Session::State::busy:
    case Session::State::opening:
        break;
    }
    return session_.deadline();
}

} // namespace leasectl
