// Sets the latches of backends that sleep until a lease changes: the head of its queue, the
// backends in lease_watch(), and the keeper.
//
// Invariant: a backend takes the queue, watch or keeper lock before it reads the row and sleeps.
// The lock table thus tells us whom to wake, and we need no shared memory of our own. A writer
// looks up the lock holders just before it commits, and sets their latches after releasing its
// locks.
//
// Manual changes to dist_lock and COMMIT PREPARED wake nobody. A waiter or watcher that misses a
// wake-up reads the row again after a second.
#ifndef LEASE_LOCKS_WAKE_HPP
#define LEASE_LOCKS_WAKE_HPP

#include "locks/gate.hpp"

namespace lease {

// Called once, from _PG_init().
void register_wake_callbacks();

// Wakes the head of the queue and the watchers when this transaction commits.
void wake_at_commit(const LOCKTAG &gate);

// Wakes only the watchers. That is enough after a grant, because either the queue is empty or we
// are its head.
void wake_watchers_at_commit(const LOCKTAG &gate);

// `tag` is the result of keeper_tag().
void wake_keeper_at_commit(const LOCKTAG &tag);
void wake_keeper_now(const LOCKTAG &tag);

void wake_head_now(const LOCKTAG &gate);

// Returns the other backend that is at the head of the lease's queue, or null.
PGPROC *head_of_queue(const LOCKTAG &gate);

// Returns true if another backend is at the head of the lease's queue.
bool has_waiters(const LOCKTAG &gate);

} // namespace lease

#endif
