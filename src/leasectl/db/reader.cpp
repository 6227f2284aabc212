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
constexpr const char *blockers_query = R"(
    WITH session (pid, label) AS (
        SELECT pid, concat('process ', pid, ' (' || nullif(concat_ws(', ', nullif(application_name, ''),
                                                                     'role ' || usename), '') || ')')
        FROM pg_stat_activity
        UNION ALL SELECT 0, 'a prepared transaction'
    ), blocker AS (
        SELECT DISTINCT ON (l.pid) coalesce(l.pid, 0) AS pid, granted, relname
        FROM pg_locks AS l JOIN pg_database AS d ON d.oid = l.database
                           JOIN pg_class AS c ON c.oid = l.relation
        WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock' AND datname = current_database()
          AND (relnamespace = to_regnamespace('lease_internal') OR relnamespace = to_regnamespace($1)
               AND relname ~ '^(dist_lock.*|leases|lease_(runs|waiters|recovery))$')
        ORDER BY l.pid, granted, relname
    )
    SELECT CASE
        WHEN pid = 0 THEN format('%s has locked %I; find it in pg_prepared_xacts, and commit it or roll it back',
                                 label, relname)
        WHEN granted THEN format('%s has locked %I; let it finish, or run: SELECT pg_terminate_backend(%s)',
                                 label, relname, pid)
        ELSE format('%s is queued to lock %I%s; to cancel it, run: SELECT pg_cancel_backend(%s)', label, relname,
                    (SELECT ' behind ' || string_agg(s.label, ', ' ORDER BY s.pid) FROM session AS s
                     WHERE s.pid IN (SELECT unnest(pg_blocking_pids(blocker.pid)))), pid) END
    FROM blocker JOIN session USING (pid) ORDER BY granted DESC, pid LIMIT 5)";

// PgBouncer in statement mode disconnects a client that begins a transaction.
bool allows_transactions(Client &client) {
    if (!client.session().is_pooled())
        return true;
    try {
        client.query("BEGIN", {}, boot_now() + response_timeout);
        client.query("COMMIT", {}, boot_now() + response_timeout);
        return true;
    } catch (const RequestError &) {
        return false;
    }
}

} // namespace

Reader::Reader(Client &client)
    : client_(client), allows_transactions_(allows_transactions(client)) {}

std::vector<Row> Reader::query(const Statement &statement, Usec deadline) {
    notices_.clear();
    std::optional<Response> response;
    if (allows_transactions_)
        response = try_briefly(statement, SearchPath::unchanged, deadline);
    if (!response)
        return client_.query(statement.sql, statement.parameters, deadline);
    if (!response->ok)
        throw RequestError(*response);
    return std::move(response->rows);
}

Response Reader::exec_or_give_up(const Statement &statement, SearchPath path) {
    notices_.clear();
    is_blocked_ = false;
    if (std::optional<Response> response = try_briefly(statement, path, never))
        return *std::move(response);
    Response response = exec(statement, path, doctor_lock_timeout - lock_report_delay, never);
    if (response.sqlstate == lock_timeout_state)
        throw LockTimeout("gave up waiting for a lock, and skipped the remaining checks: " +
                          describe_blockers(never));
    return response;
}

// If a lock blocks the statement, logs the blocking sessions and returns nothing.
std::optional<Response> Reader::try_briefly(const Statement &statement, SearchPath path,
                                            Usec deadline) {
    Response response = exec(statement, path, lock_report_delay, deadline);
    const bool was_blocked = is_blocked_;
    is_blocked_ = response.sqlstate == lock_timeout_state;
    if (!is_blocked_)
        return response;
    if (!was_blocked)
        say("waiting for a lock: " + describe_blockers(deadline));
    return std::nullopt;
}

Response Reader::exec(const Statement &statement, SearchPath path, Usec lock_timeout,
                      Usec deadline) {
    client_.query("BEGIN", {}, deadline);
    client_.query(set_lock_timeout, {std::to_string(lock_timeout / millisecond) + "ms"}, deadline);
    if (path == SearchPath::catalog_only) {
        client_.query("SET LOCAL search_path = pg_catalog, pg_temp", {}, deadline);
        client_.query("SET LOCAL jit = off", {}, deadline); // a large table would switch it on
    }
    Response response = client_.exec(statement.sql, statement.parameters, deadline);
    const std::vector<Notice> &raised = client_.session().notices();
    notices_.insert(notices_.end(), raised.begin(), raised.end());
    client_.query(response.ok ? "COMMIT" : "ROLLBACK", {}, deadline);
    return response;
}

std::string Reader::describe_blockers(Usec deadline) {
    const Response blockers = exec({blockers_query, {client_.session().schema()}},
                                   SearchPath::catalog_only, advice_timeout, deadline);
    std::string text;
    for (const Row &row : blockers.rows)
        text += (text.empty() ? "" : "; ") + printable(*row[0]);
    return text.empty() ? "an administrator can find the blocking session in pg_locks" : text;
}

} // namespace leasectl
