// Inspects the context of the current call: whether it runs in autocommit mode, and which of our
// functions the user may execute.
#ifndef LEASE_SESSION_CALLER_HPP
#define LEASE_SESSION_CALLER_HPP

#include "server.hpp"

namespace lease {

// Returns true in a top-level statement outside a transaction block. The transaction then ends with
// the statement, unless this is the first statement of a pipeline, which looks the same.
bool is_autocommit_statement();

// Returns true if that statement is also a SELECT that seems to do nothing but fence. This is a
// heuristic, used only for a warning. `fence` is the OID of lease_fence().
bool is_autocommit_read_only_query(Oid fence);

// These raise a permission error unless the current user may execute the routine in their name, or
// lease_purge_batches() for the last. Newer variants of those routines call them, so that ALTER
// EXTENSION UPDATE opens no way around an administrator's earlier REVOKE. `called` is the OID of
// the variant.
void require_execute_on_try(Oid called);
void require_execute_on_acquire(Oid called);
void require_execute_on_acquire_all(Oid called);
void require_execute_on_activity(Oid called);
void require_execute_on_renew(Oid called);
void require_execute_on_release(Oid called);
void require_execute_on_purge(Oid called);

} // namespace lease

#endif
