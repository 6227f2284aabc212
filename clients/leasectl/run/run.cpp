#include "leasectl/run/run.hpp"

#include "leasectl/db/explain.hpp"
#include "leasectl/os/program.hpp"
#include "leasectl/run/acquire.hpp"
#include "leasectl/run/bad_command.hpp"
#include "leasectl/run/supervision.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

void log_grant(const Tenure &tenure, const Attempt &attempt) {
    std::string line = "acquired " + tenure.label() + " as " + quoted(tenure.owner) + ", token";
    for (const std::string &token : tenure.tokens)
        line += " " + token;
    say(attempt.has_started() ? line + ", " + attempt.label() : line);
}

// Returns the functions and views that the run uses, also through other functions.
std::string objects_for(const RunOptions &options, bool was_delayed) {
    std::string objects = "lease_renew,lease_release,lease_try,lease_recovery_end";
    objects += options.names.size() > 1 ? ",lease_try_all,lease_acquire_all"
                                        : ",lease_token,lease_acquire";
    if (was_delayed)
        objects += "," + objects_of_leases;
    if (options.note)
        objects += ",lease_set_note";
    if (options.once)
        objects += ",lease_period,lease_run_check,lease_run_start_per,lease_run_finish,lease_fence,"
                   "lease_token,dist_lock_check_run,dist_lock_start_run,dist_lock_prepare_write,"
                   "dist_lock_is_related,dist_lock_period_of,dist_lock_overdue,dist_lock_overlap,"
                   "dist_lock_new_run,dist_lock_held_run," +
                   objects_of_runs;
    return objects;
}

} // namespace

int run_command(const CommandLine &line) {
    RunOptions options = read_run_options(line);
    // A machine that lacks the program must not use up an attempt.
    if (const int error = options.once ? predict_exec_error(options.command.front()) : 0) {
        explain_exec_error(options, error);
        return status_of_exec_error(error);
    }
    Signals signals;
    Session session(options.connection, attempt_timeout(options.ttl));
    Attempt attempt(options, session);
    Acquisition acquisition(options, session, signals, attempt);
    try {
        acquisition.run();
    } catch (const Failure &failure) {
        if (*failure.what() != '\0')
            say(failure.what());
        if (failure.status == exit_no_permission)
            suggest_grants(session, objects_for(options, acquisition.was_delayed()));
        attempt.abandon(acquisition.tenure(), "the command was not started");
        acquisition.release_leases();
        return failure.status == exit_not_acquired ? options.conflict_status : failure.status;
    }
    if (options.verbose)
        log_grant(acquisition.tenure(), attempt);
    options.connection.had_primary = !session.is_standby();
    // A holder needs time to try several connections before its deadline.
    session.set_timeout(std::min(slow_response_timeout(options.ttl), response_timeout));
    return supervise(options, session, signals, acquisition.tenure(), attempt);
}

} // namespace leasectl
