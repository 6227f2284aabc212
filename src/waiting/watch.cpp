#include "waiting/watch.hpp"

#include "lease/candidate.hpp"
#include "locks/gate.hpp"
#include "storage/row_lock.hpp"

namespace lease {

namespace {

// How long we wait for a successor to start accepting a hand-over. Its process may be suspended.
constexpr Usec max_successor_delay = 2000000;

// Avoids std::optional, because GCC compares the values of empty ones, which Valgrind reports.
struct CurrentHolder {
    bool is_held = false;
    std::int64_t token = 0;
    Usec expiry = 0;
    bool is_accepting = false; // received a hand-over, and has not committed its acceptance
    Lockers acceptance = {};   // the accepting transaction, once it has updated the row
};

// Sets `is_accepting` and `acceptance`.
void check_pending_hand_over(const LeaseTuple &lease, CurrentHolder &holder) {
    const Row &row = lease.row;
    // A pending hand-over follows a release, has not been renewed, and is not our own write.
    if (row.last_end != TenureEnd::released || was_renewed(row) ||
        TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(lease.tuple.t_data)))
        return;
    const LOCKTAG gate = gate_tag(lease.name);
    const PGPROC *successor = process_chosen_for(gate, row.token);
    if (successor == nullptr)
        return;
    // The successor updates the row before it leaves the queue, so checking the queue first ensures
    // that we see it in one of the two.
    const std::optional<Candidate> first = first_candidate(gate);
    const Lockers lockers = lockers_of(lease);
    if (is_change_blocked(lockers))
        holder.acceptance = lockers;
    holder.is_accepting = holder.acceptance.count > 0 ||
                          (first && first->process == successor && is_unchanged(lease) &&
                           row.acquired_at > read_clock() - max_successor_delay);
}

CurrentHolder find_current_holder(const WaitingCall &call, std::string_view name,
                                  std::int64_t known) {
    return with_open_table(call, [name, known](Table &table) {
        CurrentHolder holder;
        LeaseTuple lease = find_tuple(table, name);
        if (state_at(lease.row_or_null(), read_clock()) == State::held) {
            holder = {true, lease.row.token, *lease.row.expiry};
            if (holder.token != known)
                check_pending_hand_over(lease, holder);
        }
        unpin_tuple(lease);
        return holder;
    });
}

} // namespace

std::optional<std::int64_t> watch_lease(const WaitingCall &call, std::string_view name,
                                        std::optional<std::int64_t> known) {
    const LOCKTAG gate = gate_tag(name);
    const LOCKTAG watch = watch_tag(gate);
    take_lock(watch, ShareLock);
    const WaitLoop loop = begin_wait_loop();
    const CurrentHolder last{known.has_value(), known.value_or(0)};
    CurrentHolder holder;
    for (;;) {
        const bool timed_out = deadline_passed(call.deadline);
        begin_iteration(loop);
        // A transaction that already holds the gate may have looked for watchers before we arrived.
        // List such writers before reading the row, so that we either see their change or wait for
        // them.
        int count = 0;
        const VirtualTransactionId *writers = GetLockConflicts(&gate, gate_shared, &count);
        holder = find_current_holder(call, name, last.token);
        const bool has_changed = holder.is_held != last.is_held || holder.token != last.token;
        if ((has_changed && !holder.is_accepting) || timed_out)
            break;
        const Usec until = next_poll_at(holder.expiry, call.deadline);
        for (int i = 0; i < count; i++)
            wait_for_transaction(writers[i], {until, /*lock_timeout=*/false, /*is_routine=*/true});
        wait_for_lockers(holder.acceptance, {until, /*lock_timeout=*/false, /*is_routine=*/true});
        if (count == 0 && holder.acceptance.count == 0)
            sleep_until(until);
    }
    end_wait_loop(loop);
    release_lock(watch, ShareLock);
    return holder.is_held ? std::optional(holder.token) : std::nullopt;
}

} // namespace lease
