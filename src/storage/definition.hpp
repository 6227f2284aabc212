// Verifies that dist_lock and its sequences are still defined as the scripts in sql/ created them.
// Invariant: a difference that could break a guarantee of leases raises SQLSTATE 55000. If both
// recovery sequences are missing, we assume the schema of 1.0, which has no recovery period.
#ifndef LEASE_STORAGE_DEFINITION_HPP
#define LEASE_STORAGE_DEFINITION_HPP

#include "server.hpp"

namespace lease {

// Raises that error. `detail` and `hint` must be complete sentences.
[[noreturn]] void report_bad_definition(const char *detail,
                                        const char *hint = "Undo the change that caused this.");

// Requires that the extension that owns `function` has this library's major version. Minor versions
// may differ, because packages are upgraded before databases, and a backend keeps the lease.so that
// it has loaded.
void check_version(Oid function);

// Requires a logged heap table that starts with the columns in columns.hpp.
void check_columns(Relation heap);

// Rejects a Citus worker, and a dist_lock that Citus manages. Each node has its own copy of the
// table, so several nodes would grant the same lease.
void check_citus(Relation heap);

// The table in pg_catalog that Citus changes when a server becomes a worker.
constexpr const char *citus_group_catalog = "pg_dist_local_group";

// Checks the token sequence. With CACHE, for example, tokens would not increase across sessions.
void check_sequence(Oid sequence);

// Checks the sequences of lease/recovery.hpp. Both are InvalidOid in the schema of version 1.0.
void check_recovery_sequences(Oid grace, Oid recovery);

// Returns the partial index on attached leases, or InvalidOid. It is recognized by its definition,
// because an administrator may have created a different index under its name.
Oid find_session_index(Relation heap);

} // namespace lease

#endif
