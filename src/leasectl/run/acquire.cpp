#include "leasectl/run/acquire.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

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
    : options_(options), explains_(options.verbose || isatty(STDERR_FILENO) == 1),
      session_(session), attempt_(attempt), requests_(options, session, signals),
      tenure_{options.names, {}, options.owner, options.ttl, options.grace} {}

void Acquisition::run() {
    if (options_.note)
        check_option("--note: ", note_query, *options_.note);
    if (options_.keep.value_or(0) > 0)
        check_option("--keep: ", keep_query, interval_literal(*options_.keep));
    for (;;) {
        wait_until_due();
        if (!take_leases())
            wait_for_recovery();
        else if (start_run())
            break;
    }
    requests_.end_after_signal();
}

void Acquisition::check_option(const char *option, const char *sql, const std::string &value) {
    for (;;) {
        connect();
        const Answer answer = requests_.ask({sql, {tenure_.names.front(), tenure_.owner, value}});
        if (answer.fine)
            return;
        requests_.tolerate(answer, option + answer.error);
    }
}

// Sleeps for the pause of --retry-after, without the leases.
void Acquisition::wait_until_due() {
    for (KeyState key = look(); key.retry_at; key = look()) {
        if (*key.retry_at > requests_.until())
            throw conflict(key.reason);
        if (options_.verbose)
            say(key.reason);
        requests_.pause_until(*key.retry_at);
    }
}

// Throws if the key may not start any more. Without a key, the command is always due.
KeyState Acquisition::look() {
    while (options_.once) {
        connect();
        const Answer answer = requests_.ask(attempt_.look());
        if (!answer.fine) {
            requests_.tolerate(answer, attempt_.describe(answer));
            continue;
        }
        KeyState key = attempt_.read_key_state(answer);
        if (key.has_succeeded)
            throw Failure(exit_ok, explains_ ? key.reason : "");
        if (key.is_missed) // no other machine has reported this key, and no run shows it
            throw Failure(exit_not_acquired, key.reason);
        if (!key.is_open)
            throw conflict(key.reason);
        requests_.wait_until(std::min(requests_.until(), key.start_by));
        return key;
    }
    return {};
}

// Returns false if the leases were not available within the wait.
bool Acquisition::take_leases() {
    for (;;) {
        connect();
        Answer answer = ask_for_grant();
        const Usec asked_at = requests_.sent_at();
        if (answer.fine && (answer.rows.empty() || !answer.rows[0][0])) {
            forget_tenure();
            return false;
        }
        if (answer.fine)
            tenure_.tokens = read_tokens(*answer.rows[0][0]);
        if (answer.fine && options_.note)
            answer = requests_.ask({for_each_lease("@.lease_set_note(l.name, $3, $4, l.token)"),
                                    lease_parameters(tenure_, options_.note)});
        if (answer.fine) {
            may_be_held_ = true;
            tenure_.counted_from = asked_at;
            return true;
        }
        // Only another request of the same owner can show whether a lost answer was a grant. If
        // other runs may have the same owner, the tenure may belong to one of them.
        if (answer.disconnected && !options_.owner_is_shared)
            may_be_held_ = true;
        requests_.tolerate(answer, answer.error);
    }
}

Answer Acquisition::ask_for_grant() {
    const bool joint = tenure_.is_joint();
    const Usec until = requests_.until();
    const Usec left = std::max<Usec>(until - boot_now(), 0);
    Statement grant = {joint ? try_all_query : try_query,
                       {joint ? array_literal(tenure_.names) : tenure_.names.front(), tenure_.owner,
                        interval_literal(tenure_.ttl)},
                       // Sessions that watch the lease see the note together with the grant.
                       options_.note ? Commit::after_next : Commit::at_once};
    if (left == 0 && !options_.owner_is_shared)
        return requests_.ask(grant);
    grant.sql = joint ? acquire_all_query : acquire_query;
    grant.parameters.push_back(until == never ? Value() : interval_literal(left));
    if (!joint)
        grant.parameters.push_back(options_.owner_is_shared ? Value(only_new_tenure) : Value());
    return left == 0 ? requests_.ask(grant) : requests_.ask_and_wait(grant);
}

// Throws after a refused grant, unless the run has no --wait and meets a recovery period. All
// machines would skip such a job, so its wait lasts until the end of that period.
void Acquisition::wait_for_recovery() {
    look(); // the key may have succeeded meanwhile, and then there is no conflict
    requests_.end_after_signal();
    const std::optional<RecoveryPeriod> recovery = find_recovery_period(session_);
    if (!recovery && explains_)
        explain_conflict(session_, tenure_.names);
    if (!recovery || options_.wait > 0)
        throw Failure(exit_not_acquired, recovery ? recovery->message : "");
    say(recovery->message);
    requests_.wait_until(boot_now() + recovery->left);
}

// Returns false if leasectl holds the leases no more, and has to ask for them again.
bool Acquisition::start_run() {
    while (confirm_tenure()) {
        if (!attempt_.needs_start())
            return true;
        if (look().retry_at) {
            give_back();
            return false;
        }
        connect();
        const Answer answer = requests_.ask(attempt_.start());
        if (answer.sqlstate == stale_token)
            break;
        if (!answer.fine)
            requests_.tolerate(answer, attempt_.describe(answer));
        else if (!attempt_.read_start(answer))
            throw conflict("the server has refused the start");
    }
    forget_tenure();
    if (boot_now() >= requests_.until())
        throw conflict("the lease expired before its grant was confirmed");
    return false;
}

// The server granted the leases between the request and the answer. If this took long, a renewal
// determines the time more exactly. Returns false if the tenure has ended.
bool Acquisition::confirm_tenure() {
    while (boot_now() > tenure_.renew_at()) {
        connect();
        const Answer answer = requests_.ask(renewal_of(tenure_), tenure_.ttl / 2);
        if (answer.is_true())
            tenure_.counted_from = requests_.sent_at();
        else if (answer.fine)
            return false;
        else
            requests_.tolerate(answer, answer.error);
    }
    return true;
}

void Acquisition::give_back() {
    if (may_be_held_)
        release(session_, tenure_, std::nullopt, boot_now() + release_time);
    forget_tenure();
}

void Acquisition::forget_tenure() {
    may_be_held_ = false;
    tenure_.tokens.clear();
    attempt_.forget_start();
}

Failure Acquisition::conflict(const std::string &reason) const {
    return {exit_not_acquired, explains_ ? reason : ""};
}

} // namespace leasectl
