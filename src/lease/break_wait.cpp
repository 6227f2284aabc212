#include "lease/break_wait.hpp"

#include "lease/eviction.hpp"
#include "locks/gate.hpp"
#include "locks/wait.hpp"

namespace lease {

namespace {

// Tells the administrator which backends lease_break() is about to wait for.
void report_gate_holders(std::string_view name, const LOCKTAG &gate) {
    const List *pids = gate_holders(gate);
    StringInfoData detail;
    initStringInfo(&detail);
    appendStringInfoString(&detail, "The call waits for ");
    for (int i = 0; i < list_length(pids); i++) {
        appendStringInfoString(&detail, i == 0 ? "" : ", ");
        if (const int pid = list_nth_int(pids, i))
            appendStringInfo(&detail, "process %d", pid);
        else
            appendStringInfoString(&detail, "a prepared transaction");
    }
    if (pids == NIL) // they have just ended
        return;
    ereport(NOTICE, (errmsg("waiting for transactions that use lease \"%s\"",
                            pnstrdup(name.data(), name.size())),
                     errdetail_internal("%s.", detail.data)));
}

} // namespace

bool has_open_fences(const LOCKTAG &gate) {
    return has_conflicting_holder(gate, gate_exclusive) &&
           !has_conflicting_holder(gate, gate_shared);
}

void take_gate_for_break(LeaseTuple &lease, const LOCKTAG &gate) {
    report_gate_holders(lease.name, gate);
    const Usec began = read_clock();
    WaitLimit limit{std::nullopt, /*lock_timeout=*/true};
    do {
        lease = find_tuple(*lease.table, lease.name);
        const Row *row = lease.row_or_null();
        const bool is_held = row != nullptr && row->expiry > read_clock();
        limit.deadline = end_of_gate_wait(evict_silent_fences(lease).next_at);
        const Usec now = read_clock();
        limit.already_waited = Max(now - began, 0);
        if (is_held)
            limit.deadline = Max(*limit.deadline, now + limit.already_waited);
    } while (!wait_for_lock(gate, gate_exclusive, limit));
}

} // namespace lease
