// Building blocks for the loops in queue.cpp and watch.cpp, which check the client, read the row,
// and sleep.
//
// Invariant: a sleeping call holds no buffer pin, no table lock, and no snapshot except its
// caller's, so that a long wait does not hold up VACUUM or DDL.
#ifndef LEASE_WAITING_WAIT_LOOP_HPP
#define LEASE_WAITING_WAIT_LOOP_HPP

#include "locks/wait.hpp"
#include "storage/table.hpp"

namespace lease {

struct WaitingCall {
    Oid function = InvalidOid; // for open_table()
    std::optional<Usec> deadline;
    bool owns_transaction = false; // the transaction contains only this CALL, so we may commit it
};

struct WaitLoop {
    MemoryContext caller;
    MemoryContext per_iteration;
};
WaitLoop begin_wait_loop();
void end_wait_loop(const WaitLoop &loop);

// Resets the per-iteration memory context and the latch, and exits if the client has disconnected.
void begin_iteration(const WaitLoop &loop);

// Terminates the backend if its client has disconnected or is unreachable. Call it before a grant
// commits, so that a dead client does not block the lease for a whole TTL.
void exit_if_client_is_gone();

inline bool deadline_passed(std::optional<Usec> deadline) {
    return deadline && *deadline <= read_clock();
}

// Returns the earliest of `instant` (ignored if 0), the deadline, and one second from now.
Usec next_poll_at(Usec instant, std::optional<Usec> deadline);

// Returns early if the latch is set or the client disconnects.
void sleep_until(Usec instant);

// Runs `callback` with the table open and a fresh snapshot, and then drops both. A catalog snapshot
// is used because it does not become the transaction snapshot under REPEATABLE READ.
template <typename Callback> auto with_open_table(const WaitingCall &call, Callback callback) {
    Table table = open_table(call.function, AccessShareLock);
    PushActiveSnapshot(GetCatalogSnapshot(RelationGetRelid(table.heap)));
    const auto result = callback(table);
    PopActiveSnapshot();
    close_table(table);
    InvalidateCatalogSnapshotConditionally();
    // CREATE INDEX CONCURRENTLY may have seen our lock or snapshot, and be waiting for our VXID.
    if (call.owns_transaction && !TransactionIdIsValid(GetTopTransactionIdIfAny()))
        server::assign_new_vxid();
    return result;
}

} // namespace lease

#endif
