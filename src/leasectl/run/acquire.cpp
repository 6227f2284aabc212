#include "leasectl/run/acquire.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/password.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <utility>

#include <unistd.h>

namespace leasectl {

namespace {

constexpr const char *try_query =
    "SELECT @.lease_token($1, $2) WHERE @.lease_try($1, $2, $3::pg_catalog.interval)";
constexpr const char *acquire_query =
    "CALL @.lease_acquire($1, $2, $3::pg_catalog.interval, $4::pg_catalog.interval,"
    " $5::pg_catalog.int8)";

constexpr const char *try_all_query = "SELECT @.lease_try_all($1, $2, $3::pg_catalog.interval)";
constexpr const char *acquire_all_query =
    "CALL @.lease_acquire_all($1, $2, $3::pg_catalog.interval, $4::pg_catalog.interval, NULL)";

// As the token, makes the server refuse a lease that another run with the same owner holds.
constexpr const char *only_new_tenure = "-1";

// Check the time of --keep and the note before the command starts. The server has the same limits
// for a renewal and for a release. If it refused the release, every machine would run the job.
// These calls change nothing, because no tenure has token 0.
constexpr const char *keep_query = "SELECT @.lease_renew($1, $2, $3::pg_catalog.interval, 0)";
constexpr const char *note_query = "SELECT @.lease_set_note($1, $2, $3, 0)";

constexpr Usec reconnect_pause = 500 * millisecond;
// Time for the server's answer after the end of the wait.
constexpr Usec slack = 5 * second;
// After a signal, time for the answer to the canceled statement.
constexpr Usec farewell = 2 * second;

// Reads one number, or an array of numbers.
std::vector<std::string> read_tokens(const std::string &text) {
    std::vector<std::string> tokens;
    constexpr const char *digits = "-0123456789";
    for (std::size_t at = 0; (at = text.find_first_of(digits, at)) != std::string::npos;) {
        const std::size_t end = std::min(text.find_first_not_of(digits, at), text.size());
        tokens.push_back(text.substr(at, end - at));
        at = end;
    }
    return tokens;
}

} // namespace

Acquisition::Acquisition(RunOptions &options, Session &session, Signals &signals, Attempt &attempt)
    : options_(options), explains_conflicts_(options.verbose || isatty(STDERR_FILENO) == 1),
      session_(session), signals_(signals), attempt_(attempt), look_is_due_(attempt.needs_start()),
      pooler_check_(options.connection), open_at_(boot_now()), outage_(options.verbose) {
    if (options.keep.value_or(0) > 0)
        checks_.push_back({"--keep: ", keep_query, interval_literal(*options.keep)});
    if (options.note)
        checks_.push_back({"--note: ", note_query, *options.note});
    tenure_.names = options.names;
    tenure_.owner = options.owner;
    tenure_.ttl = options.ttl;
    tenure_.grace = options.grace;
    until_ = options.wait == never ? never : open_at_ + options.wait;
}

int Acquisition::run() {
    Poller poller;
    if (options_.connection.ask_first)
        supply_password();
    while (!status_) {
        heed_signals();
        if (const std::optional<Answer> answer = session_.advance())
            heed(*answer);
        else if (pooler_check_.has_lost())
            lose_place();
        if (!status_)
            advance();
        if (!status_)
            poller.wait({session_.wanted(), pooler_check_.wanted(), {signals_.fd(), POLLIN, 0}},
                        next());
    }
    return *status_;
}

void Acquisition::end(int status, const std::string &message) {
    if (status_)
        return;
    status_ = status;
    if (!message.empty())
        say(message);
}

void Acquisition::advance() {
    const Usec now = boot_now();
    if (signal_ != 0 && (session_.state() != Session::State::busy || now >= signal_at_ + farewell))
        end(ended_by(signal_), "");
    else if (session_.state() == Session::State::closed)
        reconnect(now);
    else if (session_.state() == Session::State::idle)
        ask(now);
    else if (session_.state() == Session::State::opening && options_.wait > 0 && now >= until_)
        end(exit_unavailable,
            outage_.goes_on() ? outage_.reason() : "no connection within the time of --wait");
}

void Acquisition::reconnect(Usec now) {
    // If an answer was lost, only another request of the same owner can show whether leasectl holds
    // the lease.
    const Usec last_chance =
        may_be_held_ ? std::min(sent_at_, until_) + std::min(tenure_.ttl, slack) : until_;
    if (outage_.goes_on() && now >= std::max(until_, last_chance)) {
        end(exit_unavailable, outage_.reason());
        return;
    }
    if (now < open_at_)
        return;
    session_.open();
    open_at_ =
        std::min(now + outage_.pause(reconnect_pause), std::max(until_, now + reconnect_pause));
}

void Acquisition::ask(Usec now) {
    if (note_is_due_) {
        set_note(now);
        return;
    }
    sent_at_ = now;
    const Usec answer_by = now + std::min(tenure_.ttl, longest_silence);
    if (confirm_) {
        asked_ = Asked::confirmation;
        send_renewal(session_, tenure_, now + tenure_.ttl / 2);
    } else if (start_is_due_) {
        asked_ = Asked::start;
        attempt_.send_start(answer_by);
    } else if (!checks_.empty()) {
        asked_ = Asked::check;
        session_.send(checks_.back().query,
                      {tenure_.names.front(), tenure_.owner, checks_.back().value}, answer_by);
    } else if (look_is_due_) {
        asked_ = Asked::look;
        attempt_.send_look(answer_by);
    } else {
        ask_for_grant(now);
    }
}

void Acquisition::ask_for_grant(Usec now) {
    asked_ = Asked::grant;
    const bool waits = until_ > now;
    const bool joint = tenure_.is_joint();
    std::vector<Value> parameters = {joint ? array_literal(tenure_.names) : tenure_.names.front(),
                                     tenure_.owner, interval_literal(tenure_.ttl)};
    Usec answer_by = now + std::min(tenure_.ttl, longest_silence);
    // Sessions that watch the lease see the note together with the grant.
    const Commit commit = options_.note ? Commit::after_next : Commit::at_once;
    if (!waits && !options_.owner_is_shared) {
        session_.send(joint ? try_all_query : try_query, parameters, answer_by, commit);
        return;
    }
    std::string query = joint ? acquire_all_query : acquire_query;
    if (waits) {
        answer_by = until_ == never ? never : until_ + slack;
        if (session_.is_pooled())
            query += pooler_check_.start();
    }
    parameters.push_back(until_ == never ? Value()
                                         : interval_literal(std::max<Usec>(until_ - now, 0)));
    if (!joint)
        parameters.push_back(options_.owner_is_shared ? Value(only_new_tenure) : Value());
    session_.send(query, parameters, answer_by, commit);
}

void Acquisition::set_note(Usec now) {
    note_is_due_ = false;
    asked_ = Asked::note;
    session_.send(for_each_lease("@.lease_set_note(l.name, $3, $4, l.token)"),
                  lease_parameters(tenure_, options_.note),
                  now + std::min(tenure_.ttl, longest_silence));
}

void Acquisition::heed(const Answer &answer) {
    pooler_check_.stop();
    if (!answer.fine) {
        heed_failure(answer);
    } else if (asked_ == Asked::check) {
        checks_.pop_back();
    } else if (asked_ == Asked::look) {
        heed_look(answer);
    } else if (asked_ == Asked::start) {
        attempt_.heed_start(answer) ? proceed() : skip();
    } else if (asked_ == Asked::grant) {
        heed_grant(answer);
    } else if (asked_ == Asked::note) {
        may_be_held_ = true;
        count_from_request();
    } else if (answer.is_true()) {
        count_from_request();
    } else {
        heed_expiry();
    }
}

// Handles a tenure that has ended before the command could start.
void Acquisition::heed_expiry() {
    confirm_ = false;
    start_is_due_ = false;
    may_be_held_ = false;
    attempt_.forget_start();
    if (boot_now() >= until_)
        end(exit_not_acquired,
            explains_conflicts_ ? "the lease expired before its grant was confirmed" : "");
}

void Acquisition::heed_look(const Answer &answer) {
    look_is_due_ = false;
    if (!attempt_.heed_look(answer))
        skip();
    else if (std::exchange(was_refused_, false))
        heed_conflict();
}

void Acquisition::skip() {
    const bool tells = attempt_.key_has_succeeded() ? options_.verbose : explains_conflicts_;
    end(exit_not_acquired, tells ? attempt_.why_not() : "");
}

void Acquisition::heed_grant(const Answer &answer) {
    may_be_held_ = false;
    if (answer.rows.empty() || !answer.rows[0][0]) {
        // The key may have succeeded meanwhile, and then there is no conflict.
        was_refused_ = look_is_due_ = attempt_.needs_start();
        if (!look_is_due_)
            heed_conflict();
        return;
    }
    tenure_.tokens = read_tokens(*answer.rows[0][0]);
    note_is_due_ = options_.note.has_value();
    if (note_is_due_)
        return;
    may_be_held_ = true;
    count_from_request();
}

// Without --wait, a recovery period would make all machines skip the job. So the run waits for its
// end.
void Acquisition::heed_conflict() {
    const std::optional<RecoveryPeriod> recovery = find_recovery_period(session_);
    if (recovery && options_.wait == 0) {
        say(recovery->message);
        until_ = boot_now() + recovery->left;
        return;
    }
    if (!recovery && explains_conflicts_)
        explain_conflict(session_, tenure_.names);
    end(exit_not_acquired, recovery ? recovery->message : "");
}

// The server granted the lease between the request and the answer. If this took long, a renewal
// determines the time more exactly.
void Acquisition::count_from_request() {
    tenure_.counted_from = sent_at_;
    proceed();
}

void Acquisition::proceed() {
    confirm_ = boot_now() > tenure_.renew_at();
    start_is_due_ = attempt_.needs_start();
    if (signal_ != 0)
        end(ended_by(signal_), "");
    else if (!confirm_ && !start_is_due_)
        end(exit_ok, "");
}

// Starts a new outage, unless the server refused the request at once, as a standby does.
void Acquisition::note_loss(Usec now) {
    if (now - sent_at_ < reconnect_pause)
        return;
    outage_.end();
    open_at_ = std::min(open_at_, now + reconnect_pause);
}

// Returns the message for an error of the last statement, with the option that has caused it.
std::string Acquisition::describe(const Answer &failure) const {
    if (asked_ == Asked::look && options_.once)
        return (options_.once->period ? "--once-per: " : "--once: ") + failure.with_hint();
    return (asked_ == Asked::check ? checks_.back().option : "") + failure.error;
}

void Acquisition::heed_failure(const Answer &answer) {
    const bool was_asked = asked_ != Asked::nothing;
    const bool may_be_granted =
        (asked_ == Asked::grant || asked_ == Asked::note) && answer.disconnected;
    const std::string message = describe(answer);
    asked_ = Asked::nothing;
    // If other runs may have the same owner, the tenure may belong to one of them.
    may_be_held_ = may_be_held_ || (may_be_granted && !options_.owner_is_shared);
    if (signal_ != 0) {
        end(ended_by(signal_), "");
    } else if (answer.sqlstate == stale_token) {
        heed_expiry();
    } else if (is_final_error(answer.sqlstate)) {
        end(status_of_error(answer.sqlstate), message);
    } else if (session_.wants_password() && supply_password()) {
        session_.open();
    } else {
        const Usec now = boot_now();
        if (was_asked)
            note_loss(now);
        if (outage_.add(answer.error) && now < until_)
            say("retrying: " + answer.error);
        session_.close();
    }
}

void Acquisition::lose_place() {
    session_.close();
    Answer answer;
    answer.disconnected = true;
    answer.error = "the pooler has lost the connection to the server";
    heed(answer);
}

bool Acquisition::supply_password() {
    return ask_password(options_.connection, signals_, options_.wait > 0 ? until_ : never);
}

void Acquisition::heed_signals() {
    for (const int each : signals_.take()) {
        if (each == SIGTSTP)
            stop_as_job(getpid());
        if (!signals_.asks_to_end(each))
            continue;
        if (signal_ != 0)
            end(ended_by(each), ""); // the second signal
        signal_ = each;
        signal_at_ = boot_now();
        session_.cancel_request();
    }
}

Usec Acquisition::next() const {
    Usec next = std::min(session_.due(), pooler_check_.next());
    if (session_.state() == Session::State::closed)
        next = open_at_;
    if (session_.state() == Session::State::opening && options_.wait > 0)
        next = std::min(next, until_);
    return signal_ != 0 ? std::min(next, signal_at_ + farewell) : next;
}

} // namespace leasectl
