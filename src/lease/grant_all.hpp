// Grants several leases together.
// Invariant: a call that does not get all of them changes nothing and keeps no lock.
#ifndef LEASE_LEASE_GRANT_ALL_HPP
#define LEASE_LEASE_GRANT_ALL_HPP

#include "lease/grant.hpp"
#include "lease/names.hpp"

namespace lease {

// Several leases for one owner.
struct JointRequest {
    Oid function = InvalidOid; // the called function, by which the table is found
    Names names = {};          // sorted, each once
    Claim claim = {};
    Usec ttl = 0;

    Request at(int place) const { return {names.names[place], claim, ttl}; }
};

// Grants or extends all leases, and stores their tokens in the order of the names. Returns false if
// one of them is not available. Waits as try_lease() does, without holding a lock.
bool try_leases(Table &table, const JointRequest &request, std::int64_t *tokens);

// The result of one attempt: that for the first lease that is not granted, and its place among the
// names. The outcome is `queued` only if no lease has another obstacle.
struct JointAttempt {
    Attempt attempt = {Outcome::granted};
    int place = 0;

    bool is_granted() const { return attempt.outcome == Outcome::granted; }
};

// Grants or extends all leases if that is possible without waiting. The session is the first one in
// the queue of the lease at the place `awaited`, or in no queue (-1). Errors: 53200 for more than
// most_gates() new leases.
JointAttempt attempt_grants(Table &table, const JointRequest &request, int awaited,
                            std::int64_t *tokens);

} // namespace lease

#endif
