// How other processes see whether a session that has attached leases still exists.
// Invariant: such a session holds a lock until it ends or runs DISCARD ALL.
#ifndef LEASE_LOCKS_SESSION_LOCK_HPP
#define LEASE_LOCKS_SESSION_LOCK_HPP

#include "locks/gate.hpp"

namespace lease {

// Chooses the start time that identifies this session, with its process ID, in the rows of the
// leases that it attaches next.
void identify_session();

// Returns the next row, attached to this session.
Row row_attached_here(const Row &row);

// Returns true if the row is attached to this session.
bool is_attached_here(const Row &row);

// Returns true if the session exists to which the row is attached.
bool session_is_alive(const Row &row);

// The lock of this session. hold_session_lock() takes it until the session ends.
LOCKTAG own_session_tag();
void hold_session_lock();

} // namespace lease

#endif
