// Lets lease_try() wait for a purge. It normally fails on a locked row, but a purge does not want
// the lease, so every node would fail and a scheduled job would be skipped.
// Invariant: the waits that share a PurgeWait last no longer than purge_wait_limit() in total.
#ifndef LEASE_LEASE_PURGE_WAIT_HPP
#define LEASE_LEASE_PURGE_WAIT_HPP

#include "lease/attempt.hpp"

namespace lease {

// Takes a lock on purge_tag() of the current XID, by which other backends recognize a tuple's xmax
// as a purge. Call this before locking rows.
void mark_as_purge();

// Returns one second, or lock_timeout if that is shorter. lease_purge_batches() locks a row for
// only milliseconds, and the rest allows for its commit on a slow disk.
inline Usec purge_wait_limit() {
    constexpr Usec max_wait = 1000000;
    return LockTimeout > 0 ? Min((Usec)LockTimeout * 1000, max_wait) : max_wait;
}

// One call's time budget for these waits.
struct PurgeWait {
    Usec remaining = purge_wait_limit();
    bool saw_purge = false; // a row's locker was a purge, or had already ended
};

// Waits if the attempt failed because a purge has locked the row, and returns true if the caller
// should retry. Returns false after any other outcome, or if the budget is used up. Errors: query
// cancel.
bool wait_for_purge(const Attempt &attempt, PurgeWait &wait);

} // namespace lease

#endif
