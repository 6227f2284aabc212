#include "waiting/watch.hpp"

#include "lease/candidate.hpp"
#include "locks/gate.hpp"
#include "storage/row_lock.hpp"

namespace lease {

namespace {

// A successor that takes longer to accept a hand-over may be stopped.
constexpr Usec max_successor_delay = 2000000;

// Has no optional token: gcc compares the unset values of empty optionals, which valgrind reports.
struct CurrentHolder {
    bool is_held = false;
    std::int64_t token = 0;
    Usec expiry = 0;
    bool is_accepting = false; // has not yet committed its acceptance of a hand-over
    Lockers acceptance = {};   // the transaction of this acceptance, once it has changed the row
};

// A successor changes the row before it leaves the queue. So this looks at the queue first.
void check_pending_hand_over(const LeaseTuple &lease, CurrentHolder &holder) {
    const Row &row = lease.row;
    if (row.last_end != TenureEnd::released ||
        row.renewed_at.value_or(0) != row.acquired_at.value_or(0) ||
        TransactionIdIsCurrentTransactionId(HeapTupleHeaderGetXmin(lease.tuple.t_data)))
        return;
    const LOCKTAG gate = gate_tag(lease.name);
    const PGPROC *successor = process_chosen_for(gate, row.token);
    if (successor == nullptr)
        return;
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
        // Looks for uncommitted changes before it reads the row. So it either waits for a change or
        // reads its result. An uncommitted change may not wake a session that began to watch later.
        int count = 0;
        const VirtualTransactionId *writers = GetLockConflicts(&gate, gate_shared, &count);
        holder = find_current_holder(call, name, last.token);
        const bool has_changed = holder.is_held != last.is_held || holder.token != last.token;
        if ((has_changed && !holder.is_accepting) || timed_out)
            break;
        const Usec until = next_poll_at(holder.expiry, call.deadline);
        for (int i = 0; i < count; i++)
            wait_for_transaction(writers[i], {until, false, true});
        wait_for_lockers(holder.acceptance, {until, false, true});
        if (count == 0 && holder.acceptance.count == 0)
            sleep_until(until);
    }
    end_wait_loop(loop);
    release_lock(watch, ShareLock);
    return holder.is_held ? std::optional(holder.token) : std::nullopt;
}

} // namespace lease
