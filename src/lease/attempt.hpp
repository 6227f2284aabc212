// What an attempt to get a lease can result in, and what it would result in now.
// Invariant: no function here takes a lock or writes.
#ifndef LEASE_LEASE_ATTEMPT_HPP
#define LEASE_LEASE_ATTEMPT_HPP

#include "lease/claim.hpp"

namespace lease {

// The result of one attempt, and what to wait for if the lease was not granted.
enum class Outcome : std::uint8_t {
    granted,         // or extended
    insert_deferred, // the attempt holds the gate, and the caller must insert `deferred_insert`
    unavailable,     // wait until `until`, or (if that is 0) for a change
    queued,          // the lease is available, but others wait for it (only in a dry run)
    gate_locked,     // the lease is available, but other transactions hold its gate
    row_locked,      // the lease is available, but `lockers` have locked its row
    own_row_locked,  // the owner holds the lease until `until`, but `lockers` have locked its row
    changed,         // try again, because another transaction has changed the row
    other_lease,     // of several leases, another one than the awaited one is not available
};
struct Attempt {
    Outcome outcome = Outcome::unavailable;
    std::int64_t token = 0; // if granted
    Usec until = 0;
    Lockers lockers = {};
};

// The place of the calling session in the queue of the lease.
enum class QueuePosition : std::uint8_t { none, head };

// What the row of a lease means for a request.
enum class Availability : std::uint8_t { held_by_caller, available, unavailable };
Availability availability_of(LeaseTuple &lease, const Request &request, Usec now);
Availability look_up_availability(Table &table, const Request &request);

// Returns what grant_nowait() would do now, without a token. After `granted`, the attempt can fail
// only if another transaction changes or locks the lease meanwhile.
Attempt dry_run_grant(Table &table, const Request &request, QueuePosition position);

// Returns what to wait for if the lease is available, but other transactions hold its gate.
Attempt classify_gate_conflict(const LeaseTuple &lease);

} // namespace lease

#endif
