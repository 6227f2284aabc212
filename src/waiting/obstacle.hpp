// Waits for whatever has made an attempt fail: the holder, the gate or a row lock.
// Invariant: these waits keep no lock, and can end early, so the caller has to try again.
#ifndef LEASE_WAITING_OBSTACLE_HPP
#define LEASE_WAITING_OBSTACLE_HPP

#include "lease/attempt.hpp"
#include "locks/wait.hpp"

namespace lease {

// Waits until the gate could be locked in that mode. Errors: those of wait_for_lock().
void wait_for_gate(const LOCKTAG &gate, LOCKMODE mode, const WaitLimit &limit);

// Waits until the attempt is worth repeating. Errors: deadlock or query cancel.
void wait_before_retry(const Attempt &attempt, const LOCKTAG &gate, const WaitLimit &limit);

} // namespace lease

#endif
