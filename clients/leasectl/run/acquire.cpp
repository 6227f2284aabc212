#include "leasectl/run/acquire.hpp"

#include "leasectl/db/arguments.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/requirements.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

#include <utility>

#include <unistd.h>

namespace leasectl {

namespace {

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
    : options_(options), explains_skip_(options.verbose || isatty(STDERR_FILENO) == 1),
      session_(session), attempt_(attempt), requests_(options, session, signals),
      delay_(options, session, requests_, [this](const Statement &each) { return query(each); }),
      tenure_{options.names, {}, options.owner, options.ttl, options.grace},
      place_(session, tenure_, options.owner_is_shared) {}

void Acquisition::run() {
    if (options_.note)
        query({sql::check_note, {tenure_.names.front(), tenure_.owner, options_.note}}, "--note: ");
    // If the server rejected --keep only at the release, every machine would run the job.
    if (options_.keep.value_or(0) > 0)
        query({shared_sql::check_keep, {interval_literal(*options_.keep)}}, "--keep: ");
    for (;;) {
        wait_until_due();
        skip_if_used(delay_.was_used_before_attempt());
        if (const std::optional<Response> refusal = acquire_leases()) {
            handle_refusal(*refusal);
            continue;
        }
        tenure_.delay = delay_.length(tenure_.counted_from);
        skip_if_used(delay_.was_used_before_grant());
        if (start_run())
            break;
    }
    requests_.throw_if_signaled();
}

// Checks the privileges that the run needs only after its command has started, or only sometimes.
// The lack of any other fails an earlier request.
void Acquisition::connect() {
    requests_.connect(may_be_held_ || delay_.has_begun());
    require_supported_version(session_);
    std::vector<std::string> objects = {"lease_recovery_end", "lease_renew", "lease_release"};
    if (options_.once)
        objects.insert(objects.end(), {"lease_run_finish", "dist_lock_held_run"});
    require_privileges(session_, objects);
}

// Repeats a statement that changes nothing until it succeeds. `prefix` begins the error message.
Response Acquisition::query(const Statement &statement, const char *prefix) {
    for (;;) {
        connect();
        Response response = requests_.exec(statement);
        if (response.ok)
            return response;
        requests_.handle_failure(response, prefix + response.error);
    }
}

// Sleeps through the delay of --retry-after, without holding the leases.
void Acquisition::wait_until_due() {
    for (KeyState key = check_key(); key.retry_at; key = check_key()) {
        if (*key.retry_at > requests_.until())
            throw conflict(key.reason);
        if (options_.verbose)
            say(key.reason);
        requests_.disconnect_until(*key.retry_at);
        requests_.connect(true);
    }
}

void Acquisition::skip_if_used(bool was_used) const {
    if (was_used)
        throw conflict(quoted(options_.name) + " was acquired or released during the delay");
}

// Throws if the key may not start any more. Without a key, the command is always due.
KeyState Acquisition::check_key() {
    while (options_.once) {
        connect();
        const Response response = requests_.exec(attempt_.check());
        if (!response.ok) {
            requests_.handle_failure(response, attempt_.describe(response));
            continue;
        }
        KeyState key = attempt_.read_key_state(response);
        if (key.has_succeeded)
            throw Failure(exit_ok, explains_skip_ ? key.reason : "");
        if (key.needs_attention)
            throw Failure(exit_not_acquired, key.reason);
        if (!key.is_open)
            throw conflict(key.reason);
        start_by_ = key.start_by;
        requests_.set_wait_end(std::min(requests_.until(), start_by_));
        return key;
    }
    return {};
}

// Returns the server's last refusal if the leases were not available within the wait. A wait ends
// with an attempt that reports a recovery period.
std::optional<Response> Acquisition::acquire_leases() {
    doubt_.reset();
    for (;;) {
        connect();
        const Usec left = time_to_wait();
        Response response = request_grant(left);
        const Usec sent_at = requests_.sent_at();
        if (response.ok && !tokens_in(response)) {
            if (!doubt_)
                forget_tenure();
            if (left == 0)
                return response;
            continue_wait(response);
            continue;
        }
        if (response.ok)
            tenure_.tokens = read_tokens(*tokens_in(response));
        if (response.ok && options_.note)
            response = request_note();
        if (response.ok) {
            may_be_held_ = true;
            place_.forget();
            tenure_.counted_from = sent_at;
            return std::nullopt;
        }
        // A canceled wait is in doubt too, because a hand-over may already have reached it.
        if (response.disconnected || response.sqlstate == query_canceled)
            handle_doubt(response);
        requests_.handle_failure(response, response.with_hint());
    }
}

// Returns nothing unless the response is that of a successful attempt.
Value Acquisition::tokens_in(const Response &response) const {
    return response.ok ? response.rows.at(0)[tenure_.is_multi() ? "tokens" : "token"] : Value();
}

// Returns how long the next request may wait for the leases.
Usec Acquisition::time_to_wait() const {
    const Usec until = requests_.until();
    return until == never ? never : std::max<Usec>(until - boot_now(), 0);
}

// Returns when the next attempt is due.
void Acquisition::continue_wait(const Response &refusal) {
    const Usec next_at = boot_now() + (place_.is_needed() ? place_.keep(refusal) : 0);
    // A transaction that was left open for the note would keep a pooler's server connection.
    if (options_.note)
        query({"SELECT", {}});
    requests_.forget_failures();
    requests_.pause_until(std::min(next_at, requests_.until()));
}

// Only another request by the same owner can show whether an attempt in doubt has succeeded. That
// is the next attempt or, after a signal, the release. If leasectl cannot release, it says so.
void Acquisition::handle_doubt(const Response &failure) {
    // The server may still be working on the attempt, or have granted it to a shared owner.
    if (failure.disconnected)
        doubt_ = failure.error;
    // A release proves nothing if it may overtake the attempt.
    if (!options_.owner_is_shared && !requests_.has_given_up()) {
        may_be_held_ = true;
        tenure_.tokens.clear();
    } else if (requests_.is_signaled() && failure.disconnected) {
        say("the request for " + tenure_.label() +
            " got no response, so the lease may stay held until it expires; to check, run: "
            "leasectl ls");
    } else if (requests_.is_signaled()) {
        settle_shared_tenure();
    }
}

// After a canceled request with --owner, a tenure of that owner could belong to another run. Only
// its token shows that it is this run's to release.
void Acquisition::settle_shared_tenure() {
    resume_tenure();
    if (may_be_held_ ||
        (session_.state() == Session::State::idle &&
         requests_.exec({sql::is_unheld, {options_.name, tenure_.owner}}).is_true()))
        return;
    say(tenure_.label() + " may stay held by " + quoted(tenure_.owner) +
        " until it expires; unless another run has this owner, release it with: "
        "leasectl release-all " +
        shell_operands({tenure_.owner}));
}

// A failed note does not roll back a hand-over, whose tenure only_new_tenure would refuse, so this
// renews it by its token. Returns nothing if the run needs a new grant.
//
// On the hosted script, a token whose commit was not seen proves nothing. A rollback restores the
// place, so another run with this owner can accept the same hand-over, and the script can also
// issue the token of a rolled-back grant again. Only a new attempt decides between those runs.
std::optional<Response> Acquisition::resume_tenure() {
    if (!options_.owner_is_shared || tenure_.tokens.empty())
        return std::nullopt;
    if (!session_.is_extension()) {
        forget_tenure();
        return std::nullopt;
    }
    const Statement resume = {sql::resume,
                              {tenure_.names.front(), tenure_.owner, interval_literal(tenure_.ttl),
                               tenure_.tokens.front()}};
    Response response = requests_.exec(resume);
    if (tokens_in(response)) {
        may_be_held_ = true;
    } else if (response.ok) {
        forget_tenure();
        return std::nullopt;
    }
    return response;
}

Response Acquisition::request_grant(Usec left) {
    if (const std::optional<Response> resumed = resume_tenure())
        return *resumed;
    // Sessions that watch the lease see the note together with the grant.
    const Commit commit = options_.note ? Commit::after_next : Commit::immediate;
    if (left == 0 && !options_.owner_is_shared && !place_.is_polling())
        return requests_.exec({.sql = tenure_.is_multi() ? sql::try_all : sql::try_one,
                               .parameters = attempt_parameters(tenure_),
                               .commit = commit,
                               .is_attempt = true},
                              requests_.has_hung() ? in_doubt_timeout(tenure_.ttl)
                                                   : session_.timeout());
    // Only a plain attempt reports a recovery period, so any other last attempt has to ask first.
    if (left == 0) {
        Response period = requests_.exec({sql::recovery_left, {}});
        if (!period.ok || read_recovery_end(period))
            return period;
    }
    Statement grant =
        place_.is_polling() ? place_.poll() : call_to_acquire(place_.is_needed() ? 0 : left);
    grant.commit = commit;
    grant.is_attempt = true;
    // A poll may take as long as a blocking call, because a paused pooler holds it back.
    return left == 0 ? requests_.exec(grant) : requests_.exec_blocking(grant);
}

Statement Acquisition::call_to_acquire(Usec wait) const {
    Statement call = {tenure_.is_multi() ? shared_sql::wait_all : sql::wait_one,
                      attempt_parameters(tenure_)};
    call.parameters.push_back(wait == never ? Value() : interval_literal(wait));
    if (!tenure_.is_multi())
        call.parameters.push_back(options_.owner_is_shared ? Value(only_new_tenure) : Value());
    return call;
}

// A failure rolls back the grant too, except for a hand-over, and the caller repeats both.
Response Acquisition::request_note() {
    return requests_.exec(
        {.sql = shared_sql::set_note,
         .parameters = {array_literal(tenure_.names), array_literal(tenure_.tokens), tenure_.owner,
                        options_.note},
         .is_attempt = true});
}

// Returns true if another owner visibly holds one of the leases, or one is cooling.
bool Acquisition::is_taken() {
    return requests_.exec({shared_sql::is_taken, {array_literal(tenure_.names), tenure_.owner}})
        .is_true();
}

// Returns if the run has to make another attempt, and otherwise throws.
void Acquisition::handle_refusal(const Response &refusal) {
    const std::optional<Usec> recovery_end = read_recovery_end(refusal);
    if (recovery_end && options_.wait == 0) {
        delay_.sleep(*recovery_end, start_by_);
        return;
    }
    if (options_.once && delay_.await_turn(attempt_.checked_key()))
        return;
    if (doubt_ && !is_taken()) {
        requests_.throw_if_signaled();
        throw Failure(exit_unavailable, *doubt_);
    }
    check_key(); // the key may have succeeded meanwhile, and then there is no conflict
    requests_.throw_if_signaled();
    if (recovery_end)
        throw Failure(exit_unavailable, "lease " + quoted(options_.name) + " was not acquired: " +
                                            describe_recovery(*recovery_end));
    if (explains_skip_)
        explain_conflict(session_, tenure_.names);
    throw Failure(exit_not_acquired, "");
}

// Returns false if leasectl no longer holds the leases, and has to acquire them again.
bool Acquisition::start_run() {
    while (confirm_tenure()) {
        if (!attempt_.needs_start())
            return true;
        if (!may_have_started_ && check_key().retry_at) {
            release_leases();
            return false;
        }
        if (!request_start())
            break;
    }
    if (requests_.has_hung() && !delay_.has_begun()) {
        may_be_held_ = false;
        throw requests_.last_failure();
    }
    forget_tenure();
    if (boot_now() >= requests_.until() && !delay_.has_begun())
        throw conflict("the lease expired or was broken before the command could start");
    return false;
}

// Makes one request to start the run. Returns false if the tenure has ended.
bool Acquisition::request_start() {
    connect();
    const Response response = requests_.exec(attempt_.start());
    if (response.sqlstate == stale_token)
        return false;
    if (response.ok && !attempt_.read_start(response)) {
        may_have_started_ = false;
        throw conflict(
            "the job has already succeeded or used up its attempts; to check, run: leasectl runs");
    }
    // From now on, giving up costs an attempt. The end of the retries is set only once, because
    // renewals would postpone it forever if a lock blocks every start.
    if (!may_have_started_ && (response.ok || response.disconnected)) {
        may_have_started_ = true;
        requests_.extend_retries(std::min(tenure_.deadline(), start_by_));
    }
    if (!response.ok)
        requests_.handle_failure(response, attempt_.describe(response));
    return true;
}

// The grant happened at some point between the request and the response. If that span was long, a
// renewal gives a more precise deadline. Returns false if the tenure has ended.
bool Acquisition::confirm_tenure() {
    while (boot_now() - tenure_.counted_from > tenure_.ttl / 3) {
        connect();
        const Response response = requests_.exec(renewal_of(tenure_), tenure_.ttl / 2);
        if (response.is_true())
            tenure_.counted_from = requests_.sent_at();
        else if (response.ok)
            return false;
        else
            requests_.handle_failure(response, response.error);
    }
    return true;
}

void Acquisition::release_leases() {
    if (may_be_held_)
        release(session_, tenure_, std::nullopt, boot_now() + release_timeout);
    else if (!requests_.has_given_up())
        place_.give_up();
    place_.forget();
    forget_tenure();
}

void Acquisition::forget_tenure() {
    if (may_have_started_)
        attempt_.report_unused_start();
    may_have_started_ = false;
    may_be_held_ = false;
    tenure_.tokens.clear();
    attempt_.forget_start();
}

Failure Acquisition::conflict(const std::string &reason) const {
    return {exit_not_acquired, explains_skip_ ? reason : ""};
}

} // namespace leasectl
