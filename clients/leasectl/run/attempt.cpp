#include "leasectl/run/attempt.hpp"

#include "leasectl/db/retry.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/run/recording.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

namespace leasectl {

Attempt::Attempt(const RunOptions &options, Session &session)
    : options_(options), session_(session), once_(options.once.value_or(OnceOptions())) {}

std::vector<Value> Attempt::parameters() const {
    return {options_.name, once_.period, once_.zone, once_.start, std::to_string(once_.attempts),
            once_.key};
}

Statement Attempt::check() const {
    Statement query = {sql::check_key, parameters(), Commit::immediate, true};
    if (once_.within || once_.retry_after) {
        query.sql = sql::check_key_and_times;
        query.parameters.push_back(once_.within ? Value(interval_literal(*once_.within)) : Value());
    }
    return query;
}

Statement Attempt::start() const {
    Statement start = {shared_sql::run_start, parameters(), Commit::immediate, true};
    start.parameters.emplace_back(options_.owner);
    return start;
}

KeyState Attempt::read_key_state(const Response &response) {
    const Record &row = response.rows[0];
    once_.key = row["key"];
    overlap_ = row["overlap"];
    // The server repeats its warnings at each check, and the one about a long run with a new time.
    if (row["warning"] && row["warning"] != warning_ && (!warning_ || row["due"] != "t")) {
        say("warning: " + printable(*row["warning"]));
        warning_ = row["warning"];
    }
    return state_of(row);
}

KeyState Attempt::state_of(const Record &row) const {
    const std::string key = "the key " + quoted(*once_.key) + " of " + quoted(options_.name);
    const std::string advice =
        "; to let it run again: leasectl forget " + shell_operands({options_.name, *once_.key});
    const Usec time_left = once_.within && row["period_age"]
                               ? *once_.within - read_seconds(*row["period_age"])
                               : never;
    const Usec pause = once_.retry_after && row["attempt_age"]
                           ? *once_.retry_after - read_seconds(*row["attempt_age"])
                           : 0;
    KeyState state;
    state.has_succeeded = row["succeeded"] == "t";
    state.is_open = !state.has_succeeded && row["due"] == "t" && time_left > 0;
    state.start_by = later(boot_now(), time_left);
    if (state.has_succeeded) {
        state.reason = key + " has already succeeded" + advice;
    } else if (row["due"] != "t") {
        state.needs_attention = !once_.period; // no later period will run the job
        state.reason = key + " has used up its attempts (--attempts " +
                       std::to_string(once_.attempts) + ")" + advice;
    } else if (time_left <= 0 && row["unused_window"]) {
        state.needs_attention = true; // no other machine has reported this key, and no run shows it
        state.reason = "it is too late for " + key +
                       ", which has not run: --start and --within allow a start " +
                       *row["unused_window"];
    } else if (time_left <= 0) {
        state.reason = "it is too late for " + key + ": its period began " +
                       format_duration(*once_.within - time_left) + " ago (--within)";
    } else if (pause > 0) {
        state.retry_at = boot_now() + pause;
        state.reason =
            key + " may be tried again in " + format_duration(pause) + " (--retry-after)";
    }
    return state;
}

// With --within, an overlap is intentional: the start time was changed, or the job has a second
// cron line.
bool Attempt::read_start(const Response &response) {
    number_ = response.rows[0].value();
    if (number_ && overlap_ && !once_.within)
        say("warning: " + printable(*overlap_));
    return has_started();
}

std::string Attempt::describe(const Response &failure) const {
    // The server's hint cannot name the option. Its primary messages never change.
    const std::string needs_zone = "a period of more than one hour needs a time zone";
    if (failure.error.starts_with(needs_zone))
        return "--once-per: " + needs_zone +
               "; add --zone, for example --zone Europe/Berlin or --zone UTC";
    return (once_.period ? "--once-per: " : "--once: ") + failure.with_hint();
}

void Attempt::report_unused_start() const {
    say("the command was not started, but an attempt for the key " + quoted(*once_.key) +
        " may be used up; to check, run: leasectl runs " + shell_operands({options_.name}));
    say("if no other attempt has run the job, start it again after: leasectl forget " +
        shell_operands({options_.name, *once_.key}));
}

std::vector<std::string> Attempt::environment() const {
    if (!number_)
        return {};
    return {"LEASE_RUN_KEY=" + once_.key.value_or(""), "LEASE_RUN_ATTEMPT=" + *number_};
}

std::string Attempt::label() const {
    return "attempt " + number_.value_or("") + " for the key " + quoted(once_.key.value_or(""));
}

int Attempt::finish(const Tenure &tenure, Renewals &renewals, const Signals &signals,
                    const Outcome &outcome) {
    if (!has_started())
        return exit_ok;
    Recording recording(session_, tenure, renewals, signals, outcome);
    const bool succeeded = outcome.is_success();
    const std::string &token = tenure.token_of(options_.name);
    const std::vector<Value> end = {options_.name, token, succeeded ? "t" : "f", outcome.detail()};
    const Response response =
        recording.exec({shared_sql::run_finish, end}, {sql::run_finish_nowait, end});
    if (response.ok)
        return succeeded ? exit_ok : exit_no;
    // The run may already have been finished by the command, or by a request whose response was
    // lost.
    const Statement reading = {shared_sql::run_state, {options_.name, once_.key, token}};
    const std::vector<Record> record = response.sqlstate == not_in_prerequisite_state
                                           ? recording.exec(reading, reading).rows
                                           : std::vector<Record>();
    const Value state = record.empty() ? Value() : record[0].value();
    if (state == "succeeded")
        return exit_ok;
    if (state == "failed") {
        if (succeeded)
            say("the command exited with 0, but " + label() +
                " was already recorded as failed; for the reason, run: leasectl runs " +
                shell_operands({options_.name}));
        return exit_no;
    }
    report_no_record(outcome.detail(), response);
    say("the job may run again if it has attempts left; to check, run: leasectl runs " +
        shell_operands({options_.name}));
    return response.sqlstate == stale_token || boot_now() >= tenure.deadline()
               ? exit_lost
               : status_of_error(response.sqlstate);
}

void Attempt::abandon(const Tenure &tenure, const std::string &detail) {
    if (!has_started())
        return;
    const Response response =
        retry(
            session_,
            {shared_sql::run_finish, {options_.name, tenure.token_of(options_.name), "f", detail}},
            std::min(tenure.deadline(), boot_now() + release_timeout), tenure.deadline())
            .response;
    // After a lost response, the retry finds the run finished.
    if (!response.ok && response.sqlstate != not_in_prerequisite_state)
        report_no_record(detail, response);
}

void Attempt::report_no_record(const std::string &detail, const Response &failure) const {
    say("could not record the end of " + label() + " (" + detail + "): " + failure.error);
}

} // namespace leasectl
