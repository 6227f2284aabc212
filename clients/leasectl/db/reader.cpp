#include "leasectl/db/reader.hpp"

#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr const char *lock_timeout_state = "55P03";

// A shorter lock_timeout that the user has set stays in effect.
constexpr const char *set_lock_timeout = R"(
    SELECT pg_catalog.set_config('lock_timeout', $1::pg_catalog.text, true)
    FROM CAST(pg_catalog.current_setting('lock_timeout') AS pg_catalog.interval) AS t (timeout)
    WHERE timeout OPERATOR(pg_catalog.=) '0' OR timeout OPERATOR(pg_catalog.>) $1::pg_catalog.interval)";

// Only an ACCESS EXCLUSIVE lock blocks a reader, but it does so even while it is still queued
// behind another lock. Every role can see these columns. $1 is the schema of the lease functions.
// Names are qualified, because the query runs with the user's search_path.
constexpr const char *blockers_query = R"(
    WITH session (pid, label) AS (
        SELECT pid, pg_catalog.concat('process ', pid, ' (' OPERATOR(pg_catalog.||) CASE
            WHEN application_name OPERATOR(pg_catalog.<>) '' THEN pg_catalog.concat_ws(', role ', application_name, usename)
            ELSE 'role ' OPERATOR(pg_catalog.||) usename::pg_catalog.text END OPERATOR(pg_catalog.||) ')')
        FROM pg_catalog.pg_stat_activity
        UNION ALL SELECT 0, 'a prepared transaction'
    ), blocker AS (
        SELECT DISTINCT ON (l.pid) coalesce(l.pid, 0) AS holder, granted, relname
        FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_database AS d ON d.oid OPERATOR(pg_catalog.=) l.database
                                      JOIN pg_catalog.pg_class AS c ON c.oid OPERATOR(pg_catalog.=) l.relation
        WHERE locktype OPERATOR(pg_catalog.=) 'relation' AND mode OPERATOR(pg_catalog.=) 'AccessExclusiveLock'
          AND datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
          AND (relnamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace('lease_internal')
               OR relnamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace($1)
               AND relname OPERATOR(pg_catalog.~) '^(dist_lock.*|leases|lease_(runs|waiters|recovery))$')
        ORDER BY l.pid, granted, relname
    )
    SELECT CASE
        WHEN pid OPERATOR(pg_catalog.=) 0 THEN pg_catalog.format(
            '%s has locked %I; find it in pg_prepared_xacts, and commit it or roll it back', label, relname)
        WHEN granted THEN pg_catalog.format(
            '%s has locked %I; let it finish, or run: SELECT pg_terminate_backend(%s)', label, relname, pid)
        ELSE pg_catalog.format(
            '%s is queued to lock %I%s; to cancel the queued statement, run: SELECT pg_cancel_backend(%s)', label, relname,
            (SELECT ' behind ' OPERATOR(pg_catalog.||) pg_catalog.string_agg(s.label, ', ' ORDER BY s.pid) FROM session AS s
             WHERE s.pid OPERATOR(pg_catalog.=) ANY (SELECT pg_catalog.unnest(pg_catalog.pg_blocking_pids(holder)))), pid) END
    FROM blocker JOIN session ON pid OPERATOR(pg_catalog.=) holder ORDER BY granted DESC, pid LIMIT 5)";

std::string describe(const Response &blockers) {
    std::string text;
    for (const Row &row : blockers.rows)
        text += (text.empty() ? "" : "; ") + printable(*row[0]);
    return text.empty() ? "an administrator can find the blocking session in pg_locks" : text;
}

} // namespace

std::vector<Row> Reader::query(const Statement &statement, Usec deadline) {
    const Usec cancel_at = is_blocked_ ? never : boot_now() + lock_report_delay;
    Response response = client_.exec(statement.sql, statement.parameters, deadline, cancel_at);
    const bool timed_out = response.sqlstate == lock_timeout_state && !is_blocked_;
    if (timed_out || (response.sqlstate == query_canceled && boot_now() >= cancel_at)) {
        const Response blockers = find_blockers(deadline);
        is_blocked_ = true;
        if (timed_out || !blockers.rows.empty())
            say("waiting for a lock: " + describe(blockers));
        else if (!blockers.ok)
            say("possibly waiting for a lock: " + describe(blockers));
        response = client_.exec(statement.sql, statement.parameters, deadline);
    }
    if (!response.ok)
        throw RequestError(response);
    is_blocked_ = false;
    return std::move(response.rows);
}

Response Reader::exec_or_give_up(const Statement &statement, SearchPath path) {
    notices_.clear();
    Response response = exec(statement, path, lock_report_delay);
    if (response.sqlstate != lock_timeout_state)
        return response;
    say("waiting for a lock: " + describe(find_blockers()));
    response = exec(statement, path, doctor_lock_timeout - lock_report_delay);
    if (response.sqlstate == lock_timeout_state)
        throw LockTimeout("gave up waiting for a lock, and skipped the remaining checks: " +
                          describe(find_blockers()));
    return response;
}

Response Reader::exec(const Statement &statement, SearchPath path, Usec lock_timeout) {
    client_.query("BEGIN");
    client_.query(set_lock_timeout, {std::to_string(lock_timeout / millisecond) + "ms"});
    if (path == SearchPath::catalog_only) {
        client_.query("SET LOCAL search_path = pg_catalog, pg_temp");
        client_.query("SET LOCAL jit = off"); // a large table would switch it on
    }
    Response response = client_.exec(statement.sql, statement.parameters, never);
    const std::vector<Notice> &raised = client_.session().notices();
    notices_.insert(notices_.end(), raised.begin(), raised.end());
    client_.query(response.ok ? "COMMIT" : "ROLLBACK");
    return response;
}

Response Reader::find_blockers(Usec deadline) {
    return client_.exec(blockers_query, {client_.session().schema()}, deadline,
                        boot_now() + advice_timeout);
}

} // namespace leasectl
