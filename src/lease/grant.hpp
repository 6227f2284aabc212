// Grants a lease, or extends the tenure that the owner already holds.
// Invariants: an attempt takes no lock if another owner holds the lease. A grant is decided at a
// time that was read after all waits. A failed attempt keeps no lock, except on a row whose tenure
// has expired during the attempt.
#ifndef LEASE_LEASE_GRANT_HPP
#define LEASE_LEASE_GRANT_HPP

#include "lease/attempt.hpp"
#include "lease/purge_wait.hpp"

namespace lease {

// Grants or extends the lease and returns its token. Returns nothing if another owner holds the
// lease, if it is cooling, or if other sessions use it or wait for it. Waits only for a purge that
// has locked the row, and for transactions that have locked the row of the owner's own tenure.
std::optional<std::int64_t> try_lease(Table &table, const Request &request, PurgeWait &purge_wait);

// Grants or extends the lease if that is possible without waiting. Only a lock on the whole table
// makes this function wait. Never returns `changed`.
Attempt grant_nowait(Table &table, const Request &request, QueuePosition position);

// Waits if another attempt of a try may then succeed. It waits for a purge, or for transactions
// that have locked the row of the owner's own tenure. Returns false if it would not.
bool wait_if_retryable(const Attempt &attempt, PurgeWait &purge_wait);

// Follows the write of a new tenure. Wakes its watchers at the commit, and warns of an old
// snapshot.
void finish_grant(std::string_view name, std::int64_t token);

// Returns the row of a new tenure that begins at `now`, and draws its token. The caller holds the
// gate. Errors: 22008 if no timestamp can represent the expiry; 22003 if no token is left.
Row new_tenure_row(const LeaseTuple &lease, const Row *previous, std::string_view owner,
                   std::string_view role, Usec ttl, Usec now);

} // namespace lease

#endif
