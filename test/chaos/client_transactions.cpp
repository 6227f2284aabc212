// The client's explicit transactions, including savepoints and two-phase commit.
#include "client.hpp"

#include "text.hpp"

namespace chaos {

bool Client::begin() {
    // Commit synchronously, so that an acknowledged write survives a crash.
    if (!execute("BEGIN ISOLATION LEVEL " + random_isolation_level()) ||
        !execute("SET LOCAL synchronous_commit = on")) {
        rollback();
        return false;
    }
    transaction_ = {contender_, ++last_transaction_, Outcome::unknown, 0, never};
    has_savepoint_ = false;
    return true;
}

bool Client::savepoint() {
    if (has_savepoint_)
        return true;
    since_savepoint_.clear();
    has_savepoint_ = execute("SAVEPOINT s");
    return has_savepoint_;
}

bool Client::rollback_to_savepoint() {
    if (!has_savepoint_ || !execute("ROLLBACK TO SAVEPOINT s") || !execute("RELEASE SAVEPOINT s"))
        return false;
    has_savepoint_ = false;
    for (Operation &operation : since_savepoint_) {
        operation.rolled_back = true;
        events_.emit(operation);
    }
    return true;
}

void Client::complete_transaction(Outcome outcome) {
    transaction_.outcome = outcome;
    transaction_.completed = outcome == Outcome::unknown ? never : now();
    events_.emit(transaction_);
    transaction_ = {};
    has_savepoint_ = false;
}

// Records the invocation first, because this process may be killed before the response arrives.
Response Client::invoke_transaction_end(const std::string &sql) {
    transaction_.invoked = now();
    events_.emit(transaction_);
    Response response = query(sql, {});
    if (!response.ok())
        retry_rollback();
    return response;
}

// A cancelled COMMIT or PREPARE can leave the transaction open, and so can a cancelled ROLLBACK.
void Client::retry_rollback() {
    while (!lost_ && !execute("ROLLBACK"))
        ;
}

bool Client::commit() {
    const Response response = invoke_transaction_end("COMMIT");
    const bool committed = response.tag == "COMMIT"; // an aborted transaction returns ROLLBACK
    complete_transaction(response.lost ? Outcome::unknown
                         : committed   ? Outcome::ok
                                       : Outcome::denied);
    return committed;
}

void Client::rollback() {
    retry_rollback();
    transaction_ = {};
    has_savepoint_ = false;
}

std::string Client::gid() const {
    return text("'", owner_of(contender_), "/", transaction_.id, "'");
}

bool Client::prepare() {
    const Response response = invoke_transaction_end("PREPARE TRANSACTION " + gid());
    const bool prepared = response.tag == "PREPARE TRANSACTION";
    if (!prepared)
        complete_transaction(response.lost ? Outcome::unknown : Outcome::denied);
    return prepared;
}

void Client::end_prepared(bool commit) {
    // The durability of COMMIT PREPARED depends on the setting of the session that runs it.
    if (!execute("SET synchronous_commit = on")) {
        complete_transaction(Outcome::unknown);
        return;
    }
    const Response response =
        invoke_transaction_end((commit ? "COMMIT PREPARED " : "ROLLBACK PREPARED ") + gid());
    // Another process may have ended the transaction, with an unknown result.
    complete_transaction(!response.ok() ? Outcome::unknown
                         : commit       ? Outcome::ok
                                        : Outcome::denied);
}

void Client::check_for_leaks() {
    const Response response = query(
        // Read only this transaction's locks, because an earlier transaction of the session can
        // still have predicate locks. Ignore the session lock of an earlier lease_attach (27655),
        // and the XID of a call that advanced the tokens after a server start. The subquery needs
        // IN, because pg_locks can list the virtual transaction twice when a watcher starts to wait
        // for it.
        "SELECT (SELECT pg_current_xact_id_if_assigned() WHERE NOT EXISTS (SELECT FROM pg_locks "
        "WHERE pid = pg_backend_pid() AND relation = 'dist_lock_recovery'::regclass)), "
        "string_agg(concat_ws(' ', locktype, mode, "
        "relation::regclass, objid), ', ') FROM pg_locks WHERE virtualtransaction IN (SELECT "
        "virtualtransaction FROM pg_locks WHERE pid = pg_backend_pid() AND locktype = "
        "'virtualxid') AND "
        "(locktype NOT IN ('virtualxid', 'relation') OR relation = 'dist_lock'::regclass) "
        "AND (transactionid = pg_current_xact_id_if_assigned()::xid) IS NOT TRUE "
        "AND objsubid IS DISTINCT FROM 27655",
        {});
    if (!response.ok())
        return;
    report_leak(Event::Type::wasted_xid, response.rows.at(0).at(0));
    report_leak(Event::Type::leaked_lock, response.rows.at(0).at(1));
}

void Client::report_leak(Event::Type type, const std::optional<std::string> &what) const {
    if (what)
        events_.emit(type, text("a denied try of contender ", contender_,
                                " leaked a lock or XID at ", now(), ": ", *what));
}

} // namespace chaos
