#include "leasectl/run/attempt.hpp"

#include "leasectl/db/insist.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

// Returns a statement with the result of the call, whether the key has succeeded, and the key. With
// the largest number of attempts, only a success keeps a key from being due.
std::string for_key(const std::string &call, const std::string &key = "$3::pg_catalog.text") {
    return "SELECT " + call + ", NOT @.lease_run_due($1, k.key, 2147483647), k.key FROM (SELECT " +
           key + " AS key OFFSET 0) AS k";
}

} // namespace

Attempt::Attempt(const RunOptions &options, Session &session)
    : options_(options), session_(session), once_(options.once.value_or(OnceOptions())) {}

void Attempt::send_look(Usec answer_by) {
    const std::string due = "@.lease_run_due($1, k.key, $2::pg_catalog.int4)";
    const std::string attempts = std::to_string(once_.attempts);
    if (once_.key)
        session_.send(for_key(due), {options_.name, attempts, once_.key}, answer_by);
    else
        session_.send(
            for_key(due, "@.lease_period($3::pg_catalog.interval, $4, $5::pg_catalog.interval)"),
            {options_.name, attempts, once_.period, once_.zone, once_.start}, answer_by);
}

void Attempt::send_start(Usec answer_by) {
    session_.send(for_key("@.lease_run_start($1, $4, k.key, $2::pg_catalog.int4)"),
                  {options_.name, std::to_string(once_.attempts), once_.key, options_.owner},
                  answer_by);
}

bool Attempt::heed_look(const Answer &answer) {
    key_has_succeeded_ = answer.rows[0][1] == "t";
    once_.key = answer.rows[0][2];
    return answer.is_true() && !key_has_succeeded_;
}

bool Attempt::heed_start(const Answer &answer) {
    number_ = answer.rows[0][0];
    key_has_succeeded_ = answer.rows[0][1] == "t";
    return has_started();
}

std::string Attempt::why_not() const {
    return "the key " + quoted(once_.key.value_or("")) + " of " + quoted(options_.name) +
           (key_has_succeeded_
                ? " has already succeeded"
                : " has used up its attempts (--attempts " + std::to_string(once_.attempts) + ")");
}

std::vector<std::string> Attempt::environment() const {
    if (!number_)
        return {};
    return {"LEASE_RUN_KEY=" + once_.key.value_or(""), "LEASE_RUN_ATTEMPT=" + *number_};
}

std::string Attempt::label() const {
    return "attempt " + number_.value_or("") + " for the key " + quoted(once_.key.value_or(""));
}

int Attempt::finish(const Tenure &tenure, bool succeeded, const std::string &detail,
                    const Signals &signals) {
    if (!has_started())
        return exit_ok;
    // A failure without a record counts as a lost run, which has the same effect.
    const Usec until = std::min(tenure.deadline(), succeeded ? never : boot_now() + release_time);
    const Answer answer =
        insist(
            session_, "SELECT @.lease_run_finish($1, $2::pg_catalog.int8, $3, $4)",
            {options_.name, tenure.token_of(options_.name), succeeded ? "t" : "f", detail},
            {until, std::clamp(tenure.patience(), second, longest_silence), &signals, release_time})
            .answer;
    // The command may have finished the run, or an earlier request whose answer was lost.
    if (answer.fine || answer.sqlstate == not_in_prerequisite_state)
        return exit_ok;
    say("could not record the end of " + label() + " (" + detail + "): " + answer.error);
    return answer.sqlstate == stale_token || boot_now() >= tenure.deadline()
               ? exit_lost
               : status_of_error(answer.sqlstate);
}

} // namespace leasectl
