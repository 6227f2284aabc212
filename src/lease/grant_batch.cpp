#include "lease/grant_batch.hpp"

#include <algorithm>

#include "lease/grant.hpp"
#include "locks/gate.hpp"

namespace lease {

namespace {

// The rows of new leases, collected for a single INSERT. We already hold their gates.
struct PendingInserts {
    static constexpr int capacity = 32;
    int count = 0;
    NewRow rows[capacity];
    BatchEntry *entries[capacity] = {};

    bool has(std::string_view name) const {
        return std::any_of(rows, rows + count, [name](const NewRow &r) { return r.name == name; });
    }
};
static_assert(std::is_trivially_destructible_v<PendingInserts>);

// Processes entries from `first` on, and returns the index of the next one. Stops early at a name
// whose insert is still pending, because that entry must see the row.
int try_chunk(Table &table, const TryBatch &tries, int first, PendingInserts &pending) {
    int index = first;
    for (; index < Min(tries.count, first + PendingInserts::capacity); index++) {
        BatchEntry &entry = tries.entries[index];
        if (pending.has(entry.request.name))
            break;
        entry.request.is_in_batch = true;
        entry.request.deferred_insert = &pending.rows[pending.count];
        const Attempt attempt = grant_nowait(table, entry.request, QueuePosition::none);
        if (attempt.outcome == Outcome::insert_deferred)
            pending.entries[pending.count++] = &entry;
        else if (attempt.outcome == Outcome::granted || attempt.outcome == Outcome::unavailable)
            entry.token = attempt.token;
    }
    return index;
}

void insert_pending(Table &table, PendingInserts &pending) {
    insert_rows(table, pending.rows, pending.count);
    for (int i = 0; i < pending.count; i++) {
        const NewRow &row = pending.rows[i];
        if (row.is_inserted) {
            pending.entries[i]->token = row.row.token;
            finish_grant(pending.entries[i]->request, row.row.token);
        } else {
            release_lock(gate_tag(row.name), gate_exclusive);
        }
    }
}

} // namespace

void try_batch_entries(Table &table, const TryBatch &tries) {
    const MemoryContext per_chunk =
        AllocSetContextCreate(CurrentMemoryContext, "tries of leases", ALLOCSET_DEFAULT_SIZES);
    const MemoryContext caller = MemoryContextSwitchTo(per_chunk);
    for (int next = 0; next < tries.count; MemoryContextReset(per_chunk)) {
        PendingInserts pending;
        next = try_chunk(table, tries, next, pending);
        if (pending.count > 0)
            insert_pending(table, pending);
    }
    MemoryContextSwitchTo(caller);
    MemoryContextDelete(per_chunk);
}

} // namespace lease
