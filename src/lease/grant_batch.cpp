#include "lease/grant_batch.hpp"

#include <algorithm>

#include "lease/grant.hpp"
#include "locks/gate.hpp"

namespace lease {

namespace {

// The tenures of new leases, whose rows one INSERT will write. The transaction holds their gates.
struct Pending {
    static constexpr int most = 32;
    int count = 0;
    NewRow rows[most];
    Try *entries[most] = {};

    bool has(std::string_view name) const {
        return std::any_of(rows, rows + count, [name](const NewRow &r) { return r.name == name; });
    }
};
static_assert(std::is_trivially_destructible_v<Pending>);

// Tries the leases from `first` on, and returns the position at which it has stopped. It stops at a
// name that is pending, because that try must see the row.
int try_some(Table &table, const Tries &tries, int first, Pending &pending) {
    int position = first;
    for (; position < Min(tries.count, first + Pending::most); position++) {
        Try &entry = tries.entries[position];
        if (pending.has(entry.request.name))
            break;
        entry.request.later_insert = &pending.rows[pending.count];
        const Attempt attempt = attempt_grant(table, entry.request, QueuePlace::none);
        if (attempt.outcome == Outcome::insert_left)
            pending.entries[pending.count++] = &entry;
        else if (attempt.outcome == Outcome::granted || attempt.outcome == Outcome::unavailable)
            entry.token = attempt.token;
    }
    return position;
}

void insert_pending(Table &table, Pending &pending) {
    insert_rows(table, pending.rows, pending.count);
    for (int i = 0; i < pending.count; i++) {
        const NewRow &row = pending.rows[i];
        if (row.is_inserted) {
            pending.entries[i]->token = row.row.token;
            announce_grant(row.name, row.row.token);
        } else {
            release_lock(gate_tag(row.name), gate_exclusive);
        }
    }
}

} // namespace

void try_each(Table &table, const Tries &tries) {
    const MemoryContext per_round =
        AllocSetContextCreate(CurrentMemoryContext, "tries of leases", ALLOCSET_DEFAULT_SIZES);
    const MemoryContext caller = MemoryContextSwitchTo(per_round);
    for (int next = 0; next < tries.count; MemoryContextReset(per_round)) {
        Pending pending;
        next = try_some(table, tries, next, pending);
        if (pending.count > 0)
            insert_pending(table, pending);
    }
    MemoryContextSwitchTo(caller);
    MemoryContextDelete(per_round);
}

} // namespace lease
