#include "leasectl/run/recording.hpp"

#include "leasectl/db/retry.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr const char *lock_not_available = "55P03";

Response failure(const char *sqlstate, const std::string &error) {
    Response response;
    response.sqlstate = sqlstate;
    response.error = error;
    return response;
}

} // namespace

// An unrecorded failure counts as a lost run, which has nearly the same effect. Only a success is
// therefore worth waiting out an outage or a slow synchronous standby.
Recording::Recording(Session &session, const Tenure &tenure, Renewals &renewals,
                     const Signals &signals, const Outcome &outcome)
    : session_(session), tenure_(tenure), renewals_(renewals), signals_(signals),
      first_timeout_(std::min(slow_response_timeout(tenure.ttl),
                              outcome.is_success() ? response_timeout : failure_record_timeout)),
      give_up_at_(boot_now() + (outcome.interrupted_by != 0 ? release_timeout : record_timeout)),
      outage_deadline_(outcome.is_success() ? never : boot_now() + release_timeout) {}

Response Recording::exec(const Statement &first, const Statement &again) {
    Response last = failure("", "the server did not respond");
    failures_ = 0;
    retry_at_ = 0;
    while (boot_now() < until() || replace_connection()) {
        if (const std::optional<Response> response = receive()) {
            last = *response;
            if (is_final(last))
                return last;
            handle_failure(last);
        }
        take_turns(failures_ == 0 ? first : again);
        handle_signals();
        poller_.wait({session_.poll_fd(), renewals_.poll_fd(), {signals_.fd(), POLLIN, 0}}, next());
    }
    if (turn_ != Turn::in_flight && !renewals_.error().empty())
        return failure("", renewals_.error());
    return last;
}

// Returns the response to the request, if it has arrived. Losing the lease counts as a failed
// response.
std::optional<Response> Recording::receive() {
    if (turn_ != Turn::in_flight) {
        if (renewals_.receive() == Renewals::Result::lost)
            return failure(stale_token, "the lease has expired or was broken");
        return std::nullopt;
    }
    std::optional<Response> response = session_.advance();
    if (response) {
        turn_ = Turn::renewal;
        cancel_at_ = never;
    } else if (boot_now() >= cancel_at_) {
        session_.cancel_request();
        cancel_at_ = never;
    }
    return response;
}

// Alternates between the record and the renewals. Neither starves, even if every request of the
// other one ends in a reconnect.
void Recording::take_turns(const Statement &statement) {
    if (session_.state() != Session::State::idle)
        return;
    const Usec now = boot_now();
    if (turn_ == Turn::renewal || now < retry_at_)
        renewals_.renew_if_due();
    turn_ = Turn::record;
    if (session_.state() != Session::State::idle || now < retry_at_)
        return;
    const Usec wait = failures_ == 0 ? first_timeout_ : 0;
    session_.send(statement,
                  now + wait + renewals_.response_time() +
                      std::clamp(slow_response_timeout(tenure_.ttl), second, response_timeout));
    turn_ = Turn::in_flight;
    cancel_at_ = failures_ == 0 ? now + wait : never;
    retry_at_ = now + record_retry_interval;
}

// The first failure is not logged, because the request may just have been slow or lost its
// response.
void Recording::handle_failure(const Response &response) {
    // The cancel request for the first statement can arrive late and hit the second one.
    const bool is_locked =
        response.sqlstate == lock_not_available || response.sqlstate == query_canceled;
    if (++failures_ == 2)
        say("still renewing the lease until the run can be recorded: " +
            (is_locked ? "blocked by a lock that another transaction holds" : response.error));
    if (is_locked)
        outage_deadline_ = std::max(outage_deadline_, boot_now() + release_timeout);
    else
        session_.close(); // after a failover, another server is the primary
}

// Closes a connection that may be hanging, and extends the time once for the renewals to open a new
// one. Returns false if leasectl has to give up instead.
bool Recording::replace_connection() {
    if (repeat_until_ != 0 || !session_.awaits_response() || boot_now() >= tenure_.deadline())
        return false;
    session_.close();
    repeat_until_ = boot_now() + repeat_timeout;
    turn_ = Turn::renewal;
    cancel_at_ = never;
    return true;
}

void Recording::handle_signals() {
    for (const int each : signals_.take())
        if (signals_.requests_exit(each))
            give_up_at_ = std::min(give_up_at_, boot_now() + release_timeout);
}

Usec Recording::until() const {
    const Usec limit = std::min(give_up_at_, outage_deadline_) + 2 * renewals_.response_time();
    return std::min(tenure_.deadline(), std::max(limit, repeat_until_));
}

Usec Recording::next() const {
    const bool is_idle = session_.state() == Session::State::idle;
    return std::min({until(), renewals_.next(), cancel_at_, is_idle ? retry_at_ : never});
}

} // namespace leasectl
