// The loop of a call that waits for a lease or watches it: sleep, check the client, read the row.
// Invariant: between two rounds, the call holds no buffer pin and no lock on the table, and no
// snapshot except that of its caller.
#ifndef LEASE_WAITING_WAIT_LOOP_HPP
#define LEASE_WAITING_WAIT_LOOP_HPP

#include "locks/wait.hpp"
#include "storage/table.hpp"

namespace lease {

// A call that waits.
struct WaitingCall {
    Oid function = InvalidOid; // the called function, by which the table is found
    std::optional<Usec> deadline;
    bool owns_transaction = false; // the transaction has only this call, and ends after it
};

// The memory contexts of a loop.
struct WaitLoop {
    MemoryContext caller;
    MemoryContext per_iteration;
};
WaitLoop begin_wait_loop();
void end_wait_loop(const WaitLoop &loop);

// Begins a round: frees the memory of the last one, accepts new wake-ups, and ends the session if
// its client has disconnected.
void begin_iteration(const WaitLoop &loop);

// Ends the session unless the client is connected.
void exit_unless_connected(bool is_connected);

inline bool deadline_passed(std::optional<Usec> deadline) {
    return deadline && *deadline <= read_clock();
}

// Returns when the next round is due without a wake-up: at `instant` (0: unknown), at the deadline,
// or after a second.
Usec next_poll_at(Usec instant, std::optional<Usec> deadline);

// Sleeps until this time or a wake-up, or until the client disconnects.
void sleep_until(Usec instant);

// Calls `callback` with the open table and a new snapshot. Returns its result.
template <typename Callback> auto with_open_table(const WaitingCall &call, Callback callback) {
    Table table = open_table(call.function, AccessShareLock);
    PushActiveSnapshot(GetCatalogSnapshot(RelationGetRelid(table.heap)));
    const auto result = callback(table);
    PopActiveSnapshot();
    close_table(table);
    InvalidateCatalogSnapshotConditionally();
    if (call.owns_transaction && !TransactionIdIsValid(GetTopTransactionIdIfAny()))
        server::assign_new_vxid();
    return result;
}

} // namespace lease

#endif
