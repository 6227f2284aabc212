// Grants several leases to one owner, all or nothing.
//
// A dry run first checks every lease without locking, so that repeated failures leave no dead
// tuples. The grants then run in a subtransaction, which rolls back if another transaction got in
// between. They run in name order, because two calls in opposite orders could both fail.
//
// Invariant: a call that does not get all the leases changes nothing and keeps no lock.
#ifndef LEASE_LEASE_GRANT_ALL_HPP
#define LEASE_LEASE_GRANT_ALL_HPP

#include "lease/grant.hpp"
#include "lease/names.hpp"

namespace lease {

struct MultiRequest {
    Oid function = InvalidOid; // for open_table()
    Names names = {};          // sorted, without duplicates
    Claim claim = {};
    Usec ttl = 0;

    Request at(int index) const { return {names.names[index], claim, ttl}; }
};

// Implements lease_try_all(), and stores the tokens in the order of request.names. Returns false if
// any lease is unavailable. Waits in the same cases as try_lease(), holding none of the gates.
bool try_leases(Table &table, const MultiRequest &request, std::int64_t *tokens);

// The result for the first lease that failed, and its index in the names. The outcome is `queued`
// only if no lease failed for another reason.
struct MultiAttempt {
    Attempt attempt = {Outcome::granted};
    int index = 0;

    bool is_granted() const { return attempt.outcome == Outcome::granted; }
};

// Like grant_nowait(), for all the leases. `queue_index` is the lease whose queue this backend
// heads, or -1. Errors: 53200 for more than max_gates() new leases.
MultiAttempt grant_all_nowait(Table &table, const MultiRequest &request, int queue_index,
                              std::int64_t *tokens);

} // namespace lease

#endif
