// Ends tenures and cooling times before their expiry.
// Invariant: a release or break waits for the transactions that have passed a fence of the tenure.
// It holds the gate until it commits.
#ifndef LEASE_LEASE_RELEASE_HPP
#define LEASE_LEASE_RELEASE_HPP

#include "lease/claim.hpp"

namespace lease {

// Releases the lease of the claimant. The lease becomes available at least `keep` after its grant.
// Returns false, with a WARNING, if the claimant does not hold the lease. Errors: 22008 if no
// timestamp can represent the end of `keep`; 55P03, 40P01, 57014 while it waits.
bool release_lease(Table &table, std::string_view name, const Claim &claim,
                   std::optional<Usec> keep);

// Does the same, but returns nothing if it would have to wait for another transaction.
std::optional<bool> release_unless_locked(Table &table, std::string_view name, const Claim &claim,
                                          std::optional<Usec> keep);

// Gives the lease of the claimant to the successor, with a new token. Without a
// successor, gives it to the first session in the queue. Returns false, with a WARNING, if the
// claimant does not hold the lease, if no owner can accept it, or during a recovery period. Errors:
// 55P03, 40P01, 57014 while it waits.
bool hand_over_lease(Table &table, std::string_view name, const Claim &claim,
                     std::optional<std::string_view> successor);

// Ends the current tenure if the claim has a larger token, in a recovery period. Such a token
// proves that the server has forgotten the end of this tenure. The caller needs the tenure's role.
// The lease is cooling until the expiry. Returns false if another transaction uses the lease, and
// the call may not wait. Errors: 55P03, 40P01, 57014 while it waits.
bool end_superseded_tenure(Table &table, std::string_view name, const Claim &claim, bool may_wait);

// Ends the tenure of any owner, or the cooling time. Returns false if the lease is available. A
// NOTICE names the processes that the call waits for. Errors: 55P03, 40P01, 57014 while it waits.
bool break_lease(Table &table, std::string_view name);

// Ends the cooling time, for the role that held the lease last. Returns false if the lease is not
// cooling. Errors: 42501 for other roles; 55P03, 40P01, 57014 while it waits.
bool reopen_lease(Table &table, std::string_view name);

} // namespace lease

#endif
