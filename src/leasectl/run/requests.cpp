#include "leasectl/run/requests.hpp"

#include "leasectl/db/password.hpp"
#include "leasectl/run/tenure.hpp"
#include "leasectl/text/log.hpp"

#include <unistd.h>

namespace leasectl {

namespace {

constexpr Usec reconnect_pause = 500 * millisecond;
// Time for the server's answer after the end of the wait.
constexpr Usec slack = 5 * second;
// After a signal, time for the answer to the canceled statement.
constexpr Usec farewell = 2 * second;

} // namespace

Requests::Requests(RunOptions &options, Session &session, Signals &signals)
    : options_(options), session_(session), signals_(signals), pooler_check_(options.connection),
      outage_(options.verbose), until_(later(boot_now(), options.wait)) {
    if (options.connection.ask_first)
        supply_password();
}

void Requests::connect(bool overtime) {
    const Usec limit = later(until_, overtime ? std::min(options_.ttl, slack) : 0);
    for (end_after_signal(); session_.state() != Session::State::idle; end_after_signal()) {
        const Usec now = boot_now();
        if (outage_.goes_on() && now >= limit)
            throw Failure(exit_unavailable, outage_.reason());
        if (now < open_at_)
            sleep_until(open_at_);
        else
            open(limit);
    }
}

// Makes one attempt. Without --wait, only connect_timeout limits it.
void Requests::open(Usec limit) {
    const Usec now = boot_now();
    const Usec connect_by = options_.wait > 0 ? limit : never;
    open_at_ =
        std::min(now + outage_.pause(reconnect_pause), std::max(until_, now + reconnect_pause));
    session_.open();
    for (;; end_after_signal()) {
        const std::optional<Answer> failure = session_.advance();
        if (failure && session_.wants_password() && supply_password()) {
            session_.open();
        } else if (failure) {
            tolerate(*failure, failure->error);
            return;
        } else if (session_.state() == Session::State::idle) {
            return;
        } else if (boot_now() >= connect_by) {
            throw Failure(exit_unavailable, outage_.goes_on()
                                                ? outage_.reason()
                                                : "no connection within the time of --wait");
        }
        sleep_until(std::min(session_.due(), connect_by));
    }
}

Answer Requests::ask(const Statement &statement) {
    return ask(statement, session_.patience());
}

Answer Requests::ask_and_wait(Statement statement) {
    if (session_.is_pooled())
        statement.sql += pooler_check_.start();
    Answer answer = ask(statement, until_ == never ? never : until_ - boot_now() + slack);
    pooler_check_.stop();
    return answer;
}

Answer Requests::ask(const Statement &statement, Usec patience) {
    sent_at_ = boot_now();
    session_.send(statement, later(sent_at_, patience));
    std::optional<Answer> answer = session_.advance();
    while (!answer) {
        if (boot_now() >= give_up_at_)
            end_after_signal();
        sleep_until(std::min({session_.due(), pooler_check_.next(), give_up_at_}));
        heed_signals();
        answer = session_.advance();
        if (!answer && pooler_check_.has_lost())
            answer = session_.give_up("the pooler has lost the connection to the server");
    }
    // A failure begins a new outage, unless the server refused at once, as a standby does.
    if (!answer->fine && boot_now() - sent_at_ >= reconnect_pause) {
        outage_.end();
        open_at_ = std::min(open_at_, boot_now() + reconnect_pause);
    }
    return *answer;
}

void Requests::tolerate(const Answer &failure, const std::string &message) {
    end_after_signal();
    if (is_final_error(failure.sqlstate))
        throw Failure(status_of_error(failure.sqlstate), message);
    if (outage_.add(failure.error) && boot_now() < until_)
        say("retrying: " + failure.error);
    session_.close();
}

void Requests::pause_until(Usec end) {
    session_.close();
    outage_.end();
    for (; boot_now() < end; end_after_signal())
        sleep_until(end);
    connect(true);
}

void Requests::end_after_signal() {
    heed_signals();
    if (signal_ != 0)
        throw Failure(ended_by(signal_), "");
}

void Requests::heed_signals() {
    for (const int each : signals_.take()) {
        if (each == SIGTSTP)
            signals_.stop_as_job(getpid());
        if (!signals_.asks_to_end(each))
            continue;
        give_up_at_ = boot_now() + (signal_ == 0 ? farewell : 0);
        signal_ = each;
        session_.cancel_request();
    }
}

// Returns earlier if a signal or an answer arrives.
void Requests::sleep_until(Usec time) {
    poller_.wait({session_.wanted(), pooler_check_.wanted(), {signals_.fd(), POLLIN, 0}}, time);
}

bool Requests::supply_password() {
    return ask_password(options_.connection, signals_, options_.wait > 0 ? until_ : never);
}

} // namespace leasectl
