// Finds jobs that need attention, times in the future, and old rows.
// Invariant: no query takes longer because old runs accumulate.

#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/quoting.hpp"

namespace leasectl {

namespace {

// Finds the last run of each job. It steps from name to name, because a week may have millions of
// runs. Among more than 1,000 names, it checks only those with a recent unsuccessful run. The last
// query can only use the index on (name, started_at).
const std::string last_runs = R"(
    WITH RECURSIVE step (name, number) AS (
        SELECT '' COLLATE "C", 0
        UNION ALL
        SELECT (SELECT name FROM @.lease_runs WHERE name > step.name ORDER BY name LIMIT 1), number + 1
        FROM step WHERE name IS NOT NULL AND number <= 1000
    ), job AS (
        SELECT name FROM step
        UNION
        SELECT name FROM @.lease_runs
        WHERE (SELECT max(number) FROM step WHERE name IS NOT NULL) > 1000
          AND started_at > now() - interval '7 days' AND succeeded IS NOT TRUE
    ), last_run AS (
        SELECT r.* FROM job, LATERAL (
            SELECT * FROM @.lease_runs WHERE name BETWEEN job.name AND job.name AND started_at > '-infinity'
            ORDER BY name DESC, started_at DESC, token DESC LIMIT 1) AS r
    ))";

// A job stays in the list only for a week, because it may have been retired.
constexpr const char *failed_runs = R"(
    SELECT name, format('the last run %s%s: attempt %s for the key "%s", started at %s%s; check the job''s log, '
                        'and if no attempts are left, use leasectl forget to let the key run again',
                        replace(state, 'lost', 'was lost'), ' (' || left(detail, 1000) || ')', attempt,
                        key, date_trunc('second', started_at), ' by ' || owner) AS message, count(*) OVER () AS total
    FROM last_run
    WHERE state IN ('failed', 'lost') AND coalesce(finished_at, started_at) > now() - interval '7 days'
    ORDER BY name LIMIT 20)";

constexpr const char *long_runs = R"(
    SELECT l.name, format('the run for the key "%s" has lasted for %s, which is two periods or more: '
                          'stop its command%s, and add --timeout',
                          key, date_trunc('second', now() - started_at), ' (owner ' || l.owner || ')') AS message,
           count(*) OVER () AS total
    FROM @.leases AS l, LATERAL (SELECT key, started_at, period FROM @.lease_runs
                                 WHERE (name, token) = (l.name, l.token) AND succeeded IS NULL LIMIT 1) AS r
    WHERE l.state = 'held' AND now() - started_at >= period * 2 AND now() - started_at >= '1 h'
    ORDER BY l.name LIMIT 20)";

// A time that is less than a minute ahead does little harm, and passes soon.
constexpr const char *future_leases = R"(
    SELECT name, format('the lease is %s until %s, because it was acquired or renewed when the '
                        'server''s clock showed %s, which is in the future', state,
                        date_trunc('second', expiry), date_trunc('second', shown)) AS message,
           count(*) OVER () AS total, state
    FROM @.leases, LATERAL (SELECT greatest(acquired_at, renewed_at)) AS t (shown)
    WHERE shown > now() + interval '1 min' AND expiry >= shown
    ORDER BY name LIMIT 20)";

constexpr const char *future_runs = R"(
    SELECT name, format('the key "%s" has a run at %s, which is in the future', key,
                        date_trunc('second', max(greatest(started_at, finished_at)))) AS message,
           count(*) OVER () AS total, key
    FROM (SELECT name, key, started_at, finished_at FROM @.lease_runs WHERE started_at > now() + interval '1 min'
          UNION ALL
          SELECT name, key, started_at, finished_at FROM last_run WHERE finished_at > now() + interval '1 min') AS r
    GROUP BY name, key ORDER BY name, key LIMIT 20)";

// Both return a row if there are at least 100,000.
constexpr const char *many_old_leases = R"(
    SELECT FROM @.leases WHERE expiry < now() - interval '30 days' OFFSET 99999 LIMIT 1)";
constexpr const char *many_old_runs = R"(
    SELECT FROM @.lease_runs WHERE started_at < now() - interval '30 days' OFFSET 99999 LIMIT 1)";

} // namespace

void Examination::runs() {
    if (!has_runs_)
        return;
    const std::vector<Record> lasting = probe(long_runs);
    warn_each("runs", lasting, nullptr);
    warn_each("runs", probe(last_runs + failed_runs),
              lasting.empty() ? "no job's last run has failed or been lost in the last 7 days, and "
                                "no job has been running for two periods and at least an hour"
                              : nullptr);
}

void Examination::clock() {
    warn_each("clock", probe(future_leases), nullptr, [](const Record &lease) {
        return (lease["state"] == "held" ? "stop its job, and run: leasectl break "
                                         : "leasectl reopen ") +
               shell_operands({*lease["name"]});
    });
    if (has_runs_)
        warn_each("clock", probe(last_runs + future_runs), nullptr, [](const Record &run) {
            return "let the key run again: leasectl forget " +
                   shell_operands({*run["name"], *run["key"]});
        });
}

void Examination::old_rows() {
    const std::string fix = " are older than 30 days; to delete them, run daily: leasectl purge "
                            "--older-than 30d";
    if (!probe(many_old_leases).empty())
        warn("purge", "at least 100,000 idle leases" + fix);
    if (has_runs_ && !probe(many_old_runs).empty())
        warn("purge", "at least 100,000 runs" + fix +
                          " (add --include-last to remove jobs that no longer run)");
}

} // namespace leasectl
