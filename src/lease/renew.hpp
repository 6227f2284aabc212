// Extends tenures.
// Invariant: an expired tenure is never extended.
#ifndef LEASE_LEASE_RENEW_HPP
#define LEASE_LEASE_RENEW_HPP

#include "lease/claim.hpp"

namespace lease {

// Extends the tenure of the claimant, after waiting for transactions that have locked the row.
// Returns false if the claimant does not hold the lease. Errors: 22008 if no timestamp can
// represent the expiry; 55P03, 40P01, 57014 while it waits.
bool renew_lease(Table &table, const Request &request);

// Does the same, but returns nothing if it would have to wait for another transaction.
std::optional<bool> renew_unless_locked(Table &table, const Request &request);

// Extends a tenure whose row is ready for the change. Returns false if another transaction has
// changed the row first.
bool extend_tenure(LeaseTuple &lease, const Request &request, Usec now);

// Returns the row after a renewal. Updates the name of the role if the role was renamed, because
// sessions that start later know only the new name.
Row row_after_renewal(const Row &row, Usec ttl, Usec expiry, Usec now);

// Returns the end of a tenure that is granted or renewed at `now`. Errors: 22008 if no timestamp
// can represent it.
Usec expiry_after(Usec now, Usec ttl);

} // namespace lease

#endif
