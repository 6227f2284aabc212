// Wakes the sessions that wait for a change of a lease: the first in its queue, and those that
// watch it. Also wakes the keeper.
// Invariant: before a session reads the row and goes to sleep, it takes a lock of the lease. The
// holders of that lock are the processes to wake, so no shared memory is needed. A session that
// misses a wake-up reads the row again after a second.
#ifndef LEASE_LOCKS_WAKE_HPP
#define LEASE_LOCKS_WAKE_HPP

#include "locks/gate.hpp"

namespace lease {

// Registers callbacks. Called once, when the library is loaded.
void register_wake_callbacks();

// Wakes the first session in the queue and the watching sessions when this transaction commits.
void wake_at_commit(const LOCKTAG &gate);

// Wakes only the watching sessions. This is enough after a grant, which goes to the first session
// in the queue, or happens while the queue is empty.
void wake_watchers_at_commit(const LOCKTAG &gate);

// Wakes the keeper that holds the lock `tag`, when this transaction commits or at once.
void wake_keeper_at_commit(const LOCKTAG &tag);
void wake_keeper_now(const LOCKTAG &tag);

// Returns true if another session waits in the queue of the lease.
bool has_waiters(const LOCKTAG &gate);

} // namespace lease

#endif
