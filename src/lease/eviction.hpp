// Terminates the sessions whose idle fenced transactions block an expired lease. A holder that has
// frozen or lost its network would otherwise keep everyone out until its connection closes.
//
// Invariant: a session is signalled only if it holds nothing but a fence on the lease's gate, the
// lease has expired with no renewal in progress, and the session has been idle in its transaction
// for the tenure's TTL, and for at least 10 s. Like pg_terminate_backend(), the signal can still
// hit a session that wakes up right after the check. Safety never depends on any of this, because
// the next tenure needs the gate as before.
#ifndef LEASE_LEASE_EVICTION_HPP
#define LEASE_LEASE_EVICTION_HPP

#include "storage/lease_tuple.hpp"

namespace lease {

struct Eviction {
    bool has_ended_sessions = false; // they have released their locks, so try again immediately
    Usec next_at = 0;                // no other session can qualify before this time
};

// Call this after finding the gate locked. It logs each session that it signals, unpins the tuple,
// and then waits up to a second for those sessions to exit. Errors: query cancel.
Eviction evict_silent_fences(LeaseTuple &lease);

// Returns when a backend that waits for the gate should stop to call evict_silent_fences() again.
// That is never before the deadlock detector has had time to run.
Usec end_of_gate_wait(Usec next_eviction_at);

} // namespace lease

#endif
