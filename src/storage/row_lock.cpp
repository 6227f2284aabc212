#include "storage/row_lock.hpp"

#include "locks/resource_owner.hpp"
#include "storage/durability.hpp"

namespace lease {

namespace {

bool try_lock_table_for_write(const Table &table) {
    return table.lock == RowExclusiveLock ||
           try_lock_table(RelationGetRelid(table.heap), RowExclusiveLock);
}

// The fast path of prepare_change(). It also returns false for our own locks and FOR KEY SHARE
// locks, and leaves it to heap_lock_tuple() to decide whether they conflict.
bool is_unlocked_and_current(LeaseTuple &lease) {
    const HeapTupleHeader old_address = lease.tuple.t_data;
    bool is_updatable = false;
    LockBuffer(lease.buffer, BUFFER_LOCK_SHARE);
    const Page page = BufferGetPage(lease.buffer);
    const ItemId item = PageGetItemId(page, ItemPointerGetOffsetNumber(&lease.tuple.t_self));
    if (ItemIdIsNormal(item)) {
        lease.tuple.t_data = (HeapTupleHeader)PageGetItem(page, item);
        is_updatable = HeapTupleSatisfiesUpdate(&lease.tuple, GetCurrentCommandId(false),
                                                lease.buffer) == TM_Ok;
    }
    LockBuffer(lease.buffer, BUFFER_LOCK_UNLOCK);
    if (is_updatable && lease.tuple.t_data != old_address) // our own pruning has moved it
        deform_tuple(lease);
    return is_updatable;
}

bool blocks_change(const MultiXactMember &locker, bool changes_key) {
    return (changes_key || locker.status != MultiXactStatusForKeyShare) &&
           !TransactionIdIsCurrentTransactionId(locker.xid);
}

// Locks the tuple without waiting, and without following its update chain.
RowStatus lock_tuple(LeaseTuple &lease) {
    const LockTupleMode mode = lease.changes_key ? LockTupleExclusive : LockTupleNoKeyExclusive;
    TM_FailureData failure;
    Buffer locked = InvalidBuffer;
    const TM_Result result =
        heap_lock_tuple(lease.table->heap, &lease.tuple, GetCurrentCommandId(true), mode,
                        LockWaitSkip, false, &locked, &failure);
    unpin_tuple(lease);
    lease.buffer = locked;

    switch (result) {
    case TM_Ok:
        lease.is_locked = true;
        lease.table->has_changes = true;
        deform_tuple(lease);
        return RowStatus::ready;
    case TM_WouldBlock:
        cancel_change(lease);
        return RowStatus::locked;
    case TM_Updated:
    case TM_Deleted:
        cancel_change(lease);
        return RowStatus::changed;
    default:
        ereport(
            ERROR,
            (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
             errmsg("cannot change a lease in a statement that changes its row in \"dist_lock\""),
             errhint("Call the lease function in a separate statement.")));
    }
    pg_unreachable();
}

} // namespace

RowStatus prepare_change(LeaseTuple &lease, ChangeKind change_kind) {
    Table &table = *lease.table;
    lease.change_kind = change_kind;
    close_primary_key(table);
    if (!try_lock_table_for_write(table)) {
        // Unpin before waiting, because the lock's holder may be waiting for a VACUUM that needs a
        // cleanup lock on this page. Keep the table lock for the retry. Otherwise any backend that
        // queues for a conflicting lock would make every retry fail, even if it is waiting for us.
        unpin_tuple(lease);
        lock_table_for_write(table);
        return RowStatus::changed;
    }

    // Detect earlier writes before we emit WAL ourselves. Callers whose write may commit
    // asynchronously call end_asynchronous_write() after it.
    begin_asynchronous_write();

    // Prune here rather than during the lookup, so that a failing lease_try() writes nothing.
    server::prune_page_opt(table.heap, lease.buffer);
    lease.uses_sql_update = needs_sql_update(table.heap);
    if (server::updates_unlocked_rows && change_kind != ChangeKind::removal &&
        !lease.uses_sql_update && is_unlocked_and_current(lease))
        return RowStatus::ready;

    lease.changes_key = changes_key(table.heap, change_kind);
    return lock_tuple(lease);
}

void cancel_change(const LeaseTuple &lease) {
    const Table &table = *lease.table;
    if (!lease.is_locked && table.lock != RowExclusiveLock)
        unlock_table(RelationGetRelid(table.heap), RowExclusiveLock);
}

Lockers lockers_of(const LeaseTuple &lease) {
    LockBuffer(lease.buffer, BUFFER_LOCK_SHARE);
    const uint16 infomask = lease.tuple.t_data->t_infomask;
    const TransactionId xmax = HeapTupleHeaderGetRawXmax(lease.tuple.t_data);
    LockBuffer(lease.buffer, BUFFER_LOCK_UNLOCK);

    if ((infomask & HEAP_XMAX_INVALID) || HEAP_LOCKED_UPGRADED(infomask))
        return {};
    if (infomask & HEAP_XMAX_IS_MULTI) {
        MultiXactMember *members = nullptr;
        const int count =
            GetMultiXactIdMembers(xmax, &members, false, HEAP_XMAX_IS_LOCKED_ONLY(infomask));
        return {count, members, lease.changes_key};
    }
    const bool key_share =
        HEAP_XMAX_IS_LOCKED_ONLY(infomask) && HEAP_XMAX_IS_KEYSHR_LOCKED(infomask);
    auto *member = (MultiXactMember *)palloc(sizeof(MultiXactMember));
    *member = {xmax, key_share ? MultiXactStatusForKeyShare : MultiXactStatusUpdate};
    return {1, member, lease.changes_key};
}

bool is_change_blocked(const Lockers &lockers) {
    for (int i = 0; i < lockers.count; i++)
        if (blocks_change(lockers.members[i], lockers.changes_key) &&
            TransactionIdIsInProgress(lockers.members[i].xid))
            return true;
    return false;
}

void wait_for_lockers(const Lockers &lockers, const WaitLimit &limit) {
    for (int i = 0; i < lockers.count; i++)
        if (blocks_change(lockers.members[i], lockers.changes_key) &&
            !wait_for_transaction(lockers.members[i].xid, limit))
            return;
}

} // namespace lease
