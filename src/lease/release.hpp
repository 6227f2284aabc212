// Ends a tenure or a cooling time before its expiry.
//
// Every variant checks the row without a lock, takes the gate exclusively, checks again, and
// writes. If the row is locked, it gives up the gate, waits for the locker, and starts over. Either
// wait can raise a lock timeout, deadlock or cancel error.
//
// Invariant: a release waits for the tenure's fenced transactions, and holds the gate until commit.
#ifndef LEASE_LEASE_RELEASE_HPP
#define LEASE_LEASE_RELEASE_HPP

#include "lease/claim.hpp"

namespace lease {

// With `keep`, the lease is cooling until that long after its acquisition. Returns false, with a
// WARNING, if the claim is rejected. A waiter gives up its place with this call too, and gets no
// WARNING (see give_up.hpp). Errors: 22008 if the end of `keep` is out of range.
bool release_lease(Table &table, std::string_view name, const Claim &claim,
                   std::optional<Usec> keep);

// Like release_lease(), but returns nullopt instead of waiting for another transaction.
std::optional<bool> release_unless_locked(Table &table, std::string_view name, const Claim &claim,
                                          std::optional<Usec> keep);

// Passes the lease, with a new token, to `successor` or else to the head of the queue. Returns
// false, with a WARNING, if the claim is rejected, if nobody can accept the lease, or during a
// recovery period.
bool hand_over_lease(Table &table, std::string_view name, const Claim &claim,
                     std::optional<std::string_view> successor);

// Handles a failed renewal during a recovery period. A claim with a larger token than the row's
// proves that the recovery brought back a tenure that had already ended. If the user has that
// tenure's role, this ends it again, and leaves the lease cooling until its expiry. Returns false
// only if another transaction is in the way and `may_wait` is false.
bool end_superseded_tenure(Table &table, std::string_view name, const Claim &claim, bool may_wait);

// Ends any owner's tenure, or the cooling time. An expired tenure counts while it has open fences.
// Returns false if the lease is available, or if a successor takes over during the wait. If the
// gate is locked, a NOTICE names its holders, and silent ones are evicted (see eviction.hpp).
bool break_lease(Table &table, std::string_view name);

// Ends the cooling time, and returns false if there is none. Errors: 42501 unless the user has the
// privileges of the role that last held the lease.
bool reopen_lease(Table &table, std::string_view name);

} // namespace lease

#endif
