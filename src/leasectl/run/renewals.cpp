#include "leasectl/run/renewals.hpp"

#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr Usec shortest_pause = 200 * millisecond;

} // namespace

Statement renewal_of(const Tenure &tenure) {
    return {for_each_lease("@.lease_renew(l.name, $3, $4::pg_catalog.interval, l.token)"),
            lease_parameters(tenure, interval_literal(tenure.ttl))};
}

Renewals::Renewals(Session &session, Tenure &tenure, bool verbose)
    : session_(session), tenure_(tenure), outage_(verbose) {}

Renewals::News Renewals::listen() {
    News news = News::none;
    if (const std::optional<Answer> answer = session_.advance())
        news = heed(*answer);
    if (session_.state() == Session::State::closed && boot_now() >= open_at_) {
        session_.open();
        at_once_ = true;
    }
    return news;
}

void Renewals::renew_if_due() {
    const Usec now = boot_now();
    if (session_.state() == Session::State::idle && (at_once_ || now >= tenure_.renew_at())) {
        at_once_ = false;
        sent_at_ = now;
        session_.send(renewal_of(tenure_), sent_at_ + tenure_.patience());
    }
}

Renewals::News Renewals::heed(const Answer &answer) {
    const Usec now = boot_now();
    if (!answer.fine) {
        if (answer.unanswered_for > 0)
            latency_.add(answer.unanswered_for); // the renewal took at least so long
        start_over(answer.error);
        return News::none;
    }
    if (!answer.is_true())
        return News::lost;
    least_left_ = std::min(least_left_, tenure_.deadline() - now);
    latency_.add(now - sent_at_);
    succeeded_++;
    tenure_.counted_from = sent_at_;
    if (outage_.was_told())
        say("renewed again after: " + outage_.reason());
    outage_.end();
    return News::renewed;
}

// Retries at once after the first failure, because a new connection usually succeeds. Later pauses
// grow, but leave time for several retries before the command has to end.
void Renewals::start_over(const std::string &why) {
    const Usec now = boot_now();
    const Usec left = tenure_.deadlines().term_at - now;
    open_at_ = now;
    if (outage_.goes_on())
        open_at_ += std::min(outage_.pause(shortest_pause), std::max(left / 10, shortest_pause));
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
    return session_.due();
}

} // namespace leasectl
