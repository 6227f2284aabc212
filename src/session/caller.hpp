// Finds out who calls a function of the extension: a statement of the client or another function,
// and with which rights.
#ifndef LEASE_SESSION_CALLER_HPP
#define LEASE_SESSION_CALLER_HPP

#include "server.hpp"

namespace lease {

// Returns true if a statement of the client calls the function outside of a transaction block. The
// transaction ends with this statement, unless it is the first one of a pipeline.
bool is_autocommit_statement();

// Returns true if, in addition, the statement is a query that surely writes nothing. `fence` is the
// OID of lease_fence().
bool is_autocommit_read_only_query(Oid fence);

// Raises an error unless the current user may call lease_try(). Functions that take leases, but did
// not exist in version 1.0, call this. So a role from which an administrator has taken that right
// gets no leases after an update. `called` is the OID of the function. Errors: 42501.
void require_execute_on_try(Oid called);

// Does the same for lease_renew().
void require_execute_on_renew(Oid called);

// Does the same for lease_release(), unless that is the called function.
void require_execute_on_release(Oid called);

// Does the same for lease_purge_batches().
void require_execute_on_purge(Oid called);

} // namespace lease

#endif
