#include "leasectl/run/requests.hpp"

#include "leasectl/db/password.hpp"
#include "leasectl/os/random.hpp"
#include "leasectl/text/log.hpp"

#include <unistd.h>

namespace leasectl {

namespace {

constexpr const char *serialization_failure = "40001";
constexpr int max_serialization_retries = 40;
constexpr Usec backoff_step = 5 * millisecond; // All retries together sleep for about two seconds.

} // namespace

Requests::Requests(RunOptions &options, Session &session, Signals &signals)
    : options_(options), session_(session), signals_(signals), pooler_check_(options.connection),
      outage_(options.verbose), until_(later(boot_now(), options.wait)) {
    if (options.connection.ask_first)
        supply_password();
}

void Requests::connect(bool extend_wait) {
    for (throw_if_signaled(); session_.state() != Session::State::idle; throw_if_signaled()) {
        const Usec in_doubt_end = later(std::max(until_, lost_at_), in_doubt_timeout(options_.ttl));
        const Usec deadline =
            extend_wait || lost_at_ >= until_ ? std::max(in_doubt_end, retry_until_) : until_;
        const Usec now = boot_now();
        if (outage_.is_ongoing() && now >= deadline)
            throw last_failure();
        if (now < open_at_)
            sleep_until(open_at_);
        else
            open(deadline);
    }
}

// Makes one attempt. Without --wait, only connect_timeout limits it.
void Requests::open(Usec deadline) {
    const Usec now = boot_now();
    const Usec connect_by = options_.wait > 0 ? deadline : never;
    open_at_ = std::min(now + outage_.backoff(reconnect_interval),
                        std::max(until_, now + reconnect_interval));
    session_.open();
    for (;; throw_if_signaled()) {
        const std::optional<Response> failure = session_.advance();
        if (failure && session_.wants_password() && supply_password()) {
            session_.open();
        } else if (failure) {
            note_loss();
            handle_failure(*failure, failure->error);
            return;
        } else if (session_.state() == Session::State::idle) {
            return;
        } else if (boot_now() >= connect_by) {
            throw Failure(exit_unavailable, outage_.is_ongoing()
                                                ? outage_.reason()
                                                : "could not connect before --wait ran out");
        }
        sleep_until(std::min(session_.deadline(), connect_by));
    }
}

Response Requests::exec(const Statement &statement) {
    return exec(statement, session_.timeout());
}

Response Requests::exec_blocking(Statement statement) {
    if (session_.is_proxied())
        statement.sql += pooler_check_.start();
    Response response = exec(statement, until_ == never ? never : until_ - boot_now() + wait_slack);
    pooler_check_.stop();
    return response;
}

Response Requests::exec(const Statement &statement, Usec timeout) {
    sent_at_ = boot_now();
    session_.send(statement, later(sent_at_, timeout));
    std::optional<Response> response = session_.advance();
    while (!response) {
        if (has_given_up())
            return session_.give_up("the server did not confirm the cancellation");
        sleep_until(std::min({session_.deadline(), pooler_check_.next(), give_up_at_}));
        handle_signals();
        response = session_.advance();
        if (response)
            break;
        if (const std::optional<std::string> reason = pooler_check_.advance())
            response = session_.give_up(*reason);
    }
    note_loss();
    // A statement that the server has worked on ends an outage, even if it has failed. An immediate
    // refusal, as from a standby, does not.
    if (boot_now() - sent_at_ >= reconnect_interval)
        end_outage();
    return *response;
}

void Requests::end_outage() {
    outage_.end();
    open_at_ = std::min(open_at_, boot_now() + reconnect_interval);
}

void Requests::forget_failures() {
    end_outage();
    serialization_retries_ = 0;
}

void Requests::note_loss() {
    if (session_.was_cut_off() && lost_at_ < until_)
        lost_at_ = boot_now();
}

void Requests::handle_failure(const Response &failure, const std::string &message) {
    throw_if_signaled();
    if (is_final_error(failure.sqlstate))
        throw Failure(status_of_error(failure.sqlstate), message);
    if (back_off(failure))
        return;
    // The retries after the wait are not logged unless they outlast the in-doubt timeout.
    const Usec now = boot_now();
    const bool is_prolonged = now < retry_until_ && now - until_ >= in_doubt_timeout(options_.ttl);
    if (outage_.add(failure.error) && (now < until_ || is_prolonged))
        say("retrying: " + failure.error);
    session_.close();
}

// After a serialization failure, sleeps briefly and returns true, a limited number of times.
// Unrelated leases can cause that failure, so the caller retries even after the wait has ended.
// The delay is random, because jobs that cron has started together would collide again.
bool Requests::back_off(const Response &response) {
    if (response.sqlstate != serialization_failure || response.disconnected ||
        serialization_retries_ == max_serialization_retries)
        return false;
    serialization_retries_++;
    sleep_until(boot_now() +
                serialization_retries_ * static_cast<Usec>(random_number() % backoff_step));
    return true;
}

void Requests::pause_until(Usec end) {
    for (throw_if_signaled(); boot_now() < end; throw_if_signaled())
        poller_.wait({{signals_.fd(), POLLIN, 0}}, end);
}

void Requests::disconnect_until(Usec end) {
    session_.close();
    outage_.end();
    pause_until(end);
}

bool Requests::is_signaled() {
    handle_signals();
    return signal_ != 0;
}

void Requests::throw_if_signaled() {
    if (is_signaled())
        throw Failure(ended_by(signal_), "");
}

void Requests::handle_signals() {
    for (const int each : signals_.take()) {
        if (each == SIGTSTP)
            signals_.stop_as_job(getpid());
        if (!signals_.requests_exit(each))
            continue;
        // systemd and supervisord can send two signals for one stop, so the second is no more
        // urgent.
        give_up_at_ = std::min(give_up_at_, boot_now() + cancel_timeout);
        signal_ = each;
        session_.cancel_request();
    }
}

// Returns earlier if a signal or a response arrives.
void Requests::sleep_until(Usec time) {
    poller_.wait({session_.poll_fd(), pooler_check_.poll_fd(), {signals_.fd(), POLLIN, 0}}, time);
}

bool Requests::supply_password() {
    return ask_password(options_.connection, signals_, options_.wait > 0 ? until_ : never);
}

} // namespace leasectl
