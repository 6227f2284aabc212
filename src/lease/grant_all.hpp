// Grants several leases together.
// Invariant: a call that does not get all of them changes nothing and keeps no lock.
#ifndef LEASE_LEASE_GRANT_ALL_HPP
#define LEASE_LEASE_GRANT_ALL_HPP

#include "lease/grant.hpp"
#include "lease/names.hpp"

namespace lease {

// Several leases for one owner.
struct MultiRequest {
    Oid function = InvalidOid; // the called function, by which the table is found
    Names names = {};          // sorted, each once
    Claim claim = {};
    Usec ttl = 0;

    Request at(int index) const { return {names.names[index], claim, ttl}; }
};

// Grants or extends all leases, and stores their tokens in the order of the names. Returns false if
// one of them is not available. Waits as try_lease() does, without holding a lock.
bool try_leases(Table &table, const MultiRequest &request, std::int64_t *tokens);

// The result of one attempt: that for the first lease that is not granted, and its place among the
// names. The outcome is `queued` only if no lease has another obstacle.
struct MultiAttempt {
    Attempt attempt = {Outcome::granted};
    int index = 0;

    bool is_granted() const { return attempt.outcome == Outcome::granted; }
};

// Grants or extends all leases if that is possible without waiting. The session is the first one in
// the queue of the lease at the place `queue_index`, or in no queue (-1). Errors: 53200 for more
// than max_gates() new leases.
MultiAttempt grant_all_nowait(Table &table, const MultiRequest &request, int queue_index,
                              std::int64_t *tokens);

} // namespace lease

#endif
