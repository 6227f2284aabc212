// Lets lease_break() wait for the gate. It waits in rounds, and evicts silent fences in between
// (see eviction.hpp). While the lease is held, new fences get in when a round ends. Each round then
// lasts as long as all earlier ones together, so that one eventually outlasts the open fences.
// Invariant: lock_timeout limits all rounds together.
#ifndef LEASE_LEASE_BREAK_WAIT_HPP
#define LEASE_LEASE_BREAK_WAIT_HPP

#include "storage/lease_tuple.hpp"

namespace lease {

// Returns true if other transactions hold the gate in shared mode.
bool has_open_fences(const LOCKTAG &gate);

// Names the gate's holders in a NOTICE, and takes it exclusively. The tuple is unpinned before and
// after. Errors: lock timeout, deadlock or cancel while waiting.
void take_gate_for_break(LeaseTuple &lease, const LOCKTAG &gate);

} // namespace lease

#endif
