// Runs the queries of ls, runs, waiters and doctor, and names the sessions whose locks block them.
// Invariant: it needs no second connection, and changes settings only within a transaction, so it
// works under a connection limit and through a pooler. query() begins no transaction, because a
// pooler in statement mode forbids that.
#pragma once

#include "leasectl/db/client.hpp"

namespace leasectl {

// Reader::exec_or_give_up() has waited too long for a lock. The message names the blocking
// sessions.
struct LockTimeout : Failure {
    explicit LockTimeout(const std::string &message) : Failure(exit_unavailable, message) {}
};

// With catalog_only, search_path has only pg_catalog, so that a query need not qualify names.
enum class SearchPath { unchanged, catalog_only };

// A blocked statement is interrupted after lock_report_delay and then repeated, so it must not have
// side effects.
class Reader {
public:
    explicit Reader(Client &client) : client_(client) {}

    // Like Client::query(), this keeps waiting for a lock until `deadline`.
    std::vector<Record> query(const Statement &statement, Usec deadline = never);

    // Like Client::exec(), but throws LockTimeout after waiting doctor_lock_timeout for a lock.
    Response exec_or_give_up(const Statement &statement, SearchPath path = SearchPath::unchanged);

    const std::vector<Notice> &notices() const { return notices_; } // raised by exec_or_give_up()

private:
    Response exec(const Statement &statement, SearchPath path, Usec lock_timeout);
    Response find_blockers(Usec deadline = never);

    Client &client_;
    bool is_blocked_ = false; // so that --watch does not log the same lock at every retry
    std::vector<Notice> notices_;
};

} // namespace leasectl
