// Checks that dist_lock and its extension are as the scripts in sql/ create them.
// Invariant: each difference that could break a promise of leases is an error with SQLSTATE 55000.
#ifndef LEASE_STORAGE_DEFINITION_HPP
#define LEASE_STORAGE_DEFINITION_HPP

#include "server.hpp"

namespace lease {

// Reports that dist_lock has an unexpected definition. `detail` and `hint` are sentences.
[[noreturn]] void report_bad_definition(const char *detail,
                                        const char *hint = "Undo the change that caused this.");

// Checks the version of the extension that `function` belongs to. It can differ from that of the
// library, because packages are upgraded before databases, and sessions keep the library that they
// have loaded. The major versions must be equal.
void check_version(Oid function);

// Checks the kind of the table and its columns.
void check_columns(Relation heap);

// Checks that the server is not a worker of Citus, and that Citus does not manage the table. Each
// node has its own dist_lock, and would grant the same leases.
void check_citus(Relation heap);

// The table in pg_catalog that Citus changes when a server becomes a worker.
constexpr const char *citus_group_catalog = "pg_dist_local_group";

// Checks the sequence of the tokens. Tokens increase across sessions only if each session draws the
// next value.
void check_sequence(Oid sequence);

// Checks the registers of the recovery period. Both are InvalidOid in version 1.0.
void check_recovery_sequences(Oid grace, Oid recovery);

// Returns the index of the attached leases, or InvalidOid if there is none. Finds it by its
// definition, because an administrator may have created another index of its name.
Oid find_session_index(Relation heap);

} // namespace lease

#endif
