// The wait queue behind lease_acquire() and lease_acquire_all().
//
// Each lease has a heavyweight queue lock. The backend that holds it is the "head", and the others
// wait for it, so the lock manager keeps them in arrival order and removes those that cancel or
// exit. lease_try() starts no tenure while it sees a head, so it cannot jump the queue.
// Waiters that poll have places instead, to which a later head yields (see lease/place.hpp).
//
// The head takes the gate after the queue lock, and alternates between attempts and waits:
// - If the lease is held or cooling, it sleeps on its latch until the expiry, for at most a second.
//   A release wakes it earlier (see locks/wake.hpp).
// - If the row is locked, it waits for the locking transactions.
// - If the gate is locked, as by fences of an expired tenure, it waits for the gate until one of
//   them could be evicted (see lease/eviction.hpp).
//
// lease_acquire_all() queues only for the first lease that blocks it, because joining every queue
// would block leases that are free.
//
// Invariants: within a queue, only the head tries to acquire the lease. It checks its client before
// each attempt, and again after the grant. A backend is in one queue at a time, and acquires none
// of its leases until it can have them all.
#ifndef LEASE_WAITING_QUEUE_HPP
#define LEASE_WAITING_QUEUE_HPP

#include "lease/grant_all.hpp"
#include "waiting/wait_loop.hpp"

namespace lease {

// Returns the token, or nullopt at the deadline. The call can overrun the deadline by up to
// purge_wait_limit() for a purge, a second for an eviction or an uncommitted hand-over to it, and
// two seconds for the check of its client. Waits for the table or a sequence obey only
// lock_timeout. Set `own_row_locked` if the caller's first attempt had that outcome. Errors: 22008
// if the expiry is out of range; lock timeout, deadlock or cancel.
std::optional<std::int64_t> acquire_lease(const WaitingCall &call, const Request &request,
                                          bool own_row_locked);

// Like acquire_lease(), but waits until all the leases are available together, and stores their
// tokens. Returns false at the deadline.
bool acquire_leases(const WaitingCall &call, const MultiRequest &request, std::int64_t *tokens);

} // namespace lease

#endif
