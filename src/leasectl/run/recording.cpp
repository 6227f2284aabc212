#include "leasectl/run/recording.hpp"

#include "leasectl/db/insist.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr Usec longest_recording = 60 * minute;
constexpr Usec first_wait_of_failure = 2 * second; // ends before the limit of an outage
constexpr Usec between_requests = second;

constexpr const char *lock_not_available = "55P03";
constexpr const char *query_canceled = "57014";

Answer failure(const char *sqlstate, const std::string &error) {
    Answer answer;
    answer.sqlstate = sqlstate;
    answer.error = error;
    return answer;
}

} // namespace

// A failure without a record counts as a lost run, which has nearly the same effect. So only a
// success is worth the wait for the end of an outage, or for a slow synchronous standby.
Recording::Recording(Session &session, const Tenure &tenure, Renewals &renewals,
                     const Signals &signals, const Ending &ending)
    : session_(session), tenure_(tenure), renewals_(renewals), signals_(signals),
      first_wait_(std::min(tenure.patience(),
                           ending.is_success() ? longest_silence : first_wait_of_failure)),
      give_up_at_(boot_now() + (ending.interrupted_by != 0 ? release_time : longest_recording)),
      outage_limit_(ending.is_success() ? never : boot_now() + release_time) {}

Answer Recording::ask(const Statement &first, const Statement &again) {
    Answer last = failure("", "the server does not answer");
    failures_ = 0;
    ask_at_ = 0;
    while (boot_now() < until()) {
        if (const std::optional<Answer> answer = listen()) {
            last = *answer;
            if (is_last(last))
                return last;
            heed_failure(last);
        }
        take_turns(failures_ == 0 ? first : again);
        heed_signals();
        poller_.wait({session_.wanted(), {signals_.fd(), POLLIN, 0}}, next());
    }
    if (turn_ != Turn::asked && !renewals_.trouble().empty())
        return failure("", renewals_.trouble());
    return last;
}

// Returns the answer to the request. The loss of the lease is an answer, too.
std::optional<Answer> Recording::listen() {
    if (turn_ != Turn::asked) {
        if (renewals_.listen() == Renewals::News::lost)
            return failure(stale_token, "the server reports that the tenure has ended");
        return std::nullopt;
    }
    std::optional<Answer> answer = session_.advance();
    if (answer) {
        turn_ = Turn::renewal;
        cancel_at_ = never;
    } else if (boot_now() >= cancel_at_) {
        session_.cancel_request();
        cancel_at_ = never;
    }
    return answer;
}

// Neither side starves, even if each request of the other one ends with a new connection.
void Recording::take_turns(const Statement &statement) {
    if (session_.state() != Session::State::idle)
        return;
    const Usec now = boot_now();
    if (turn_ == Turn::renewal || now < ask_at_)
        renewals_.renew_if_due();
    turn_ = Turn::record;
    if (session_.state() != Session::State::idle || now < ask_at_)
        return;
    const Usec wait = failures_ == 0 ? first_wait_ : 0;
    session_.send(statement, now + wait + std::clamp(tenure_.patience(), second, longest_silence));
    turn_ = Turn::asked;
    cancel_at_ = failures_ == 0 ? now + wait : never;
    ask_at_ = now + between_requests;
}

// The first failure is no news: the request may only have been slow, or its answer was lost.
void Recording::heed_failure(const Answer &answer) {
    // The cancel of the first request can arrive late, and end the second one.
    const bool is_locked =
        answer.sqlstate == lock_not_available || answer.sqlstate == query_canceled;
    if (++failures_ == 2)
        say("the record of the run waits, and the renewals go on: " +
            (is_locked ? "another transaction has locked the runs" : answer.error));
    if (is_locked)
        outage_limit_ = std::max(outage_limit_, boot_now() + release_time);
    else
        session_.close(); // after a failover, another server is the primary
}

void Recording::heed_signals() {
    for (const int each : signals_.take())
        if (signals_.asks_to_end(each))
            give_up_at_ = std::min(give_up_at_, boot_now() + release_time);
}

Usec Recording::until() const {
    return std::min({tenure_.deadline(), give_up_at_, outage_limit_});
}

Usec Recording::next() const {
    const bool is_idle = session_.state() == Session::State::idle;
    return std::min({until(), renewals_.next(), cancel_at_, is_idle ? ask_at_ : never});
}

} // namespace leasectl
