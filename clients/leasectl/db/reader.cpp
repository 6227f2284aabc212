#include "leasectl/db/reader.hpp"

#include "leasectl/db/statements.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr const char *lock_timeout_state = "55P03";

std::string describe(const Response &blockers) {
    std::string text;
    for (const Record &row : blockers.rows)
        text += (text.empty() ? "" : "; ") + printable(*row.value());
    return text.empty() ? "an administrator can find the blocking session in pg_locks" : text;
}

} // namespace

std::vector<Record> Reader::query(const Statement &statement, Usec deadline) {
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
    client_.query(sql::limit_lock_wait, {std::to_string(lock_timeout / millisecond) + "ms"});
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
    return client_.exec(sql::blockers, {client_.session().schema()}, deadline,
                        boot_now() + advice_timeout);
}

} // namespace leasectl
