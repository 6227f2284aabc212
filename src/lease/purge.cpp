#include "lease/purge.hpp"

#include "lease/note.hpp"
#include "lease/purge_wait.hpp"
#include "lease/tokens.hpp"
#include "locks/gate.hpp"
#include "locks/wait.hpp"
#include "storage/durability.hpp"
#include "storage/statement.hpp"

namespace lease {

namespace {

// A batch can exceed this size, because it always finishes its last page.
constexpr int batch_size = 500;

struct Batch {
    int count;
    Datum names[batch_size + MaxHeapTuplesPerPage];
};

bool is_idle(const Row *row, Usec idle) {
    Usec since = PG_INT64_MIN;
    if (__builtin_sub_overflow(read_clock(), idle, &since))
        since = PG_INT64_MIN;
    return row != nullptr && state_at(row, since) == State::available;
}

// Scans from block `next` without locking rows, and advances `next` to the first unprocessed block.
void collect_idle(Table &table, Usec idle, BlockNumber &next, Batch &found) {
    const TableScanDesc scan =
        table_beginscan_strat(table.heap, SnapshotSelf, 0, nullptr, true, false);
    const BlockNumber pages = ((HeapScanDesc)scan)->rs_nblocks;
    const BlockNumber remaining = next < pages ? pages - next : 0; // VACUUM may have truncated it
    heap_setscanlimits(scan, remaining > 0 ? next : 0, remaining);
    BlockNumber last = next;
    next = InvalidBlockNumber;
    for (HeapTuple tuple = nullptr;
         (tuple = heap_getnext(scan, ForwardScanDirection)) != nullptr;) {
        CHECK_FOR_INTERRUPTS();
        const BlockNumber page = ItemPointerGetBlockNumber(&tuple->t_self);
        if (found.count >= batch_size && page != last) {
            next = page;
            break;
        }
        last = page;
        const Row row = row_from_tuple(table, tuple);
        if (is_idle(&row, idle))
            found.names[found.count++] = datumCopy(table.values[col_name], false, -1);
    }
    table_endscan(scan);
}

// Without the row of an expired lease, no attempt could evict the fences that still block it.
bool has_open_tenure(const LeaseTuple &lease) {
    return lease.row.owner && has_conflicting_holder(gate_tag(lease.name), gate_exclusive);
}

// Locks the row and returns its token, if it is still idle and that needs no wait.
std::optional<std::int64_t> lock_if_idle(Table &table, std::string_view name, Usec idle) {
    LeaseTuple lease = find_tuple(table, name);
    std::optional<std::int64_t> token;
    if (is_idle(lease.row_or_null(), idle) && has_next_token(lease.row) &&
        !has_open_tenure(lease) && try_lock_row(lease, ChangeKind::removal) == RowStatus::ok)
        token = lease.row.token;
    unpin_tuple(lease);
    return token;
}

std::int64_t delete_rows(Table &table, const Batch &locked) {
    static Statement statement;
    const char *text = psprintf("DELETE FROM ONLY %s WHERE name OPERATOR(pg_catalog.=) ANY ($1)",
                                qualified_name(table.heap));
    const Oid types[1] = {TEXTARRAYOID};
    ArrayType *names = construct_array(const_cast<Datum *>(locked.names), locked.count, TEXTOID, -1,
                                       false, TYPALIGN_INT);
    Datum values[1] = {PointerGetDatum(names)};
    delete_notes(table, names, PG_INT64_MAX);
    return (std::int64_t)run_statement(statement, table.heap, ACL_DELETE, text,
                                       {1, types, values, nullptr, true});
}

// We delete by name, so without the primary key we could also delete a held lease of that name.
void require_primary_key(Table &table) {
    primary_key(table);
    close_primary_key(table);
}

std::int64_t purge_names(Table &table, Usec idle, const Batch &found) {
    if (found.count == 0)
        return 0;
    mark_as_purge();
    Batch locked = {};
    std::int64_t largest_token = 0;
    for (int i = 0; i < found.count; i++)
        if (const auto token = lock_if_idle(table, text_view(found.names[i]), idle)) {
            locked.names[locked.count++] = found.names[i];
            largest_token = Max(largest_token, *token);
        }
    if (locked.count == 0)
        return 0;
    // A crash must not bring back a deleted row, because the next grant may commit asynchronously
    // on the assumption that there is no earlier tenure. See surely_expires_by().
    require_durable_commit();
    // A manually inserted token can be ahead of the sequence. Advance the sequence past it before
    // we delete the only record of it.
    generate_token(table, /*minimum=*/largest_token + 1);
    return delete_rows(table, locked);
}

} // namespace

std::int64_t purge_batch(Table &table, Usec idle, BlockNumber &next) {
    require_primary_key(table);
    const MemoryContext caller = CurrentMemoryContext;
    const MemoryContext per_batch =
        AllocSetContextCreate(caller, "purge of leases", ALLOCSET_DEFAULT_SIZES);
    MemoryContextSwitchTo(per_batch);
    Batch found = {};
    collect_idle(table, idle, next, found);
    const std::int64_t deleted = purge_names(table, idle, found);
    MemoryContextSwitchTo(caller);
    MemoryContextDelete(per_batch);
    return deleted;
}

std::int64_t purge_named(Table &table, Usec idle, const Names &names) {
    require_primary_key(table);
    std::int64_t deleted = 0;
    for (int next = 0; next < names.count;) {
        Batch found = {};
        while (next < names.count && found.count < batch_size)
            found.names[found.count++] = text_datum(names.names[next++]);
        deleted += purge_names(table, idle, found);
    }
    return deleted;
}

std::int64_t purge_leases(Table &table, Usec idle) {
    std::int64_t deleted = 0;
    for (BlockNumber next = 0; next != InvalidBlockNumber;)
        deleted += purge_batch(table, idle, next);
    return deleted;
}

} // namespace lease
