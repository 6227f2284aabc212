// The result of one attempt to acquire a lease (see grant.hpp), and a dry run that predicts it.
// Invariant: no function here takes a gate, locks a row or writes.
#ifndef LEASE_LEASE_ATTEMPT_HPP
#define LEASE_LEASE_ATTEMPT_HPP

#include "lease/claim.hpp"

namespace lease {

// After a failure, the outcome tells a blocking caller what to wait for.
enum class Outcome : std::uint8_t {
    granted,         // or renewed, if the owner already held the lease
    insert_deferred, // we hold the gate, and the caller must insert Request::deferred_insert
    unavailable,     // wait until `until` or, if that is 0, for a wake-up
    queued,          // available, but others are waiting for it (dry runs only)
    gate_locked,     // available, but others hold its gate, and none can be evicted before `until`
    row_locked,      // available, but `lockers` have locked its row
    own_row_locked,  // the owner holds the lease until `until`, but `lockers` have locked its row
    changed,         // a concurrent change interfered, so retry immediately
    other_lease,     // lease_acquire_all() is blocked by a lease that it is not queued for
};
struct Attempt {
    Outcome outcome = Outcome::unavailable;
    std::int64_t token = 0; // if granted
    Usec until = 0;
    Lockers lockers = {};
};

// Whether the calling backend is outside the lease's queue, or at its head.
enum class QueuePosition : std::uint8_t { none, head };

// What an unlocked read of the row means for a request.
enum class Availability : std::uint8_t { held_by_caller, available, unavailable };
Availability availability_of(LeaseTuple &lease, const Request &request, Usec now);
Availability look_up_availability(Table &table, const Request &request);

// Predicts the result of grant_nowait(), without a token. After `granted`, the real attempt can
// still fail if another transaction changes or locks the lease in between, or during a recovery
// period. Like that attempt, it evicts silent fences.
Attempt dry_run_grant(Table &table, const Request &request, QueuePosition position);

// Handles a lease that looks available, but whose gate other transactions hold. Evicts the silent
// ones (see eviction.hpp), or else decides what to wait for. It may unpin the tuple.
Attempt resolve_gate_conflict(LeaseTuple &lease, const Request &request);

} // namespace lease

#endif
