#include "locks/wake.hpp"

namespace lease {

namespace {

// A lock whose holders must be woken after the commit.
struct WakeUp {
    WakeUp *next;
    LOCKTAG tag;
    bool held_by_keeper;
};

// A backend to wake. These are collected before the commit, because running out of memory after it
// would be a PANIC.
struct Sleeper {
    Sleeper *next;
    PGPROC *process;
};

// Both lists are in TopTransactionContext.
WakeUp *wake_ups;
Sleeper *sleepers;

// GetLockConflicts() misses the keeper in the microseconds between two of its transactions, when it
// has no VXID, so the lookup is retried for the keeper lock.
template <typename Visit> void for_each_holder(const WakeUp &wake_up, Visit visit) {
    int count = 0;
    VirtualTransactionId *holders = GetLockConflicts(&wake_up.tag, ExclusiveLock, &count);
    for (int tries = wake_up.held_by_keeper ? 20 : 0; count == 0 && tries > 0; tries--) {
        pg_usleep(100);
        pfree(holders);
        holders = GetLockConflicts(&wake_up.tag, ExclusiveLock, &count);
    }
    for (int i = 0; i < count; i++)
        if (PGPROC *process = server::process_of(holders[i]))
            visit(process);
    pfree(holders);
}

void add_sleeper(PGPROC *process) {
    auto *sleeper = (Sleeper *)palloc(sizeof(Sleeper));
    *sleeper = {sleepers, process};
    sleepers = sleeper;
}

// A cheap duplicate check, which keeps the list short when a transaction changes one lease many
// times. One change adds at most three tags: the queue's, the watchers' and the keeper's.
bool was_just_added(const LOCKTAG &tag) {
    int compared = 0;
    for (const WakeUp *last = wake_ups; last != nullptr && compared < 3; last = last->next) {
        if (is_same_tag(last->tag, tag))
            return true;
        compared++;
    }
    return false;
}

void before_commit() {
    const MemoryContext caller = MemoryContextSwitchTo(TopTransactionContext);
    for (const WakeUp *wake_up = wake_ups; wake_up != nullptr; wake_up = wake_up->next) {
        CHECK_FOR_INTERRUPTS();
        for_each_holder(*wake_up, add_sleeper);
    }
    MemoryContextSwitchTo(caller);
}

// A PGPROC may have been freed or reused by now, which at worst causes a spurious wake-up.
void wake_sleepers() {
    for (const Sleeper *sleeper = sleepers; sleeper != nullptr; sleeper = sleeper->next)
        SetLatch(&sleeper->process->procLatch);
}

void on_transaction_event(XactEvent event, void *) {
    if (event == XACT_EVENT_PRE_COMMIT)
        before_commit();
    if (event == XACT_EVENT_COMMIT || event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
        wake_ups = nullptr;
    if (event == XACT_EVENT_ABORT || event == XACT_EVENT_PREPARE)
        sleepers = nullptr;
}

// XACT_EVENT_COMMIT would be too early: we still hold the gate then, so a woken backend would block
// on it.
void on_locks_released(ResourceReleasePhase phase, bool, bool is_top_level, void *) {
    if (phase != RESOURCE_RELEASE_AFTER_LOCKS || !is_top_level)
        return;
    wake_sleepers();
    sleepers = nullptr;
}

void add_wake_up(const LOCKTAG &tag, bool held_by_keeper) {
    if (was_just_added(tag))
        return;
    auto *wake_up = (WakeUp *)MemoryContextAlloc(TopTransactionContext, sizeof(WakeUp));
    *wake_up = {wake_ups, tag, held_by_keeper};
    wake_ups = wake_up;
}

} // namespace

void register_wake_callbacks() {
    RegisterXactCallback(on_transaction_event, nullptr);
    RegisterResourceReleaseCallback(on_locks_released, nullptr);
}

void wake_at_commit(const LOCKTAG &gate) {
    add_wake_up(queue_tag(gate), false);
    wake_watchers_at_commit(gate);
}

void wake_watchers_at_commit(const LOCKTAG &gate) {
    add_wake_up(watch_tag(gate), false);
}

void wake_keeper_at_commit(const LOCKTAG &tag) {
    add_wake_up(tag, true);
}

void wake_keeper_now(const LOCKTAG &tag) {
    for_each_holder({nullptr, tag, true}, [](PGPROC *process) { SetLatch(&process->procLatch); });
}

void wake_head_now(const LOCKTAG &gate) {
    if (PGPROC *head = head_of_queue(gate))
        SetLatch(&head->procLatch);
}

PGPROC *head_of_queue(const LOCKTAG &gate) {
    PGPROC *head = nullptr;
    for_each_holder({nullptr, queue_tag(gate), false}, [&head](PGPROC *holder) { head = holder; });
    return head;
}

bool has_waiters(const LOCKTAG &gate) {
    return has_conflicting_holder(queue_tag(gate), ExclusiveLock);
}

} // namespace lease
