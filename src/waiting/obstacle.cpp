#include "waiting/obstacle.hpp"

#include "lease/eviction.hpp"
#include "locks/gate.hpp"
#include "waiting/wait_loop.hpp"

namespace lease {

namespace {

// Waits for the fenced transactions of an expired tenure. Our lock request blocks new fences, which
// are legitimate if a renewal that we could not see yet has extended the tenure. That is rare,
// because we wait for a locked row before we get here.
void wait_for_fences(const LOCKTAG &gate, Usec next_eviction_at, const WaitLimit &limit) {
    const Usec until = end_of_gate_wait(next_eviction_at);
    wait_for_gate(gate, gate_exclusive,
                  {Min(until, limit.deadline.value_or(until)), /*lock_timeout=*/false});
}

} // namespace

void wait_for_gate(const LOCKTAG &gate, LOCKMODE mode, const WaitLimit &limit) {
    if (wait_for_lock(gate, mode, limit))
        release_lock(gate, mode);
}

void wait_before_retry(const Attempt &attempt, const LOCKTAG &gate, const WaitLimit &limit) {
    switch (attempt.outcome) {
    case Outcome::unavailable:
    case Outcome::queued:
        sleep_until(next_poll_at(attempt.until, limit.deadline));
        break;
    case Outcome::gate_locked:
        wait_for_fences(gate, attempt.until, limit);
        break;
    case Outcome::row_locked:
    case Outcome::own_row_locked:
        wait_for_lockers(attempt.lockers, limit);
        break;
    case Outcome::granted:
    case Outcome::insert_deferred:
    case Outcome::changed:
    case Outcome::other_lease:
        break;
    }
}

} // namespace lease
