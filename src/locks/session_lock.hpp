// Lets other backends check whether the session that attached a lease is still alive. The lease's
// row identifies the session by PID and start time, which also form the tag of a lock.
// Invariant: the session holds that lock, at session level, until it exits. DISCARD ALL and
// pg_advisory_unlock_all() release it too, and so count as the end of the session.
#ifndef LEASE_LOCKS_SESSION_LOCK_HPP
#define LEASE_LOCKS_SESSION_LOCK_HPP

#include "locks/gate.hpp"

namespace lease {

// Chooses the start time that identifies this session. Call it before attaching a lease.
void identify_session();

// Returns a copy of the row that is attached to this session.
Row row_attached_here(const Row &row);

bool is_attached_here(const Row &row);

// Checks the session that the row is attached to. The row must have a session_pid.
bool session_is_alive(const Row &row);

// This session's lock. hold_session_lock() takes it unless it is already held.
LOCKTAG own_session_tag();
void hold_session_lock();

} // namespace lease

#endif
