// Finds the row of a lease in dist_lock.
// Invariant: no function here takes a lock on a row or writes.
#ifndef LEASE_STORAGE_LEASE_TUPLE_HPP
#define LEASE_STORAGE_LEASE_TUPLE_HPP

#include "storage/change_kind.hpp"
#include "storage/row.hpp"

namespace lease {

// A lease and its row, as this transaction sees it now: committed, or written by this transaction.
// The texts in `row` are valid until unpin_tuple().
struct LeaseTuple {
    Table *table = nullptr;
    std::string_view name;
    Buffer buffer = InvalidBuffer; // pinned if the lease has a row
    HeapTupleData tuple = {};
    Row row = {};
    bool is_deformed = false;                   // locate_tuple() leaves `row` empty
    bool is_locked = false;                     // by this transaction
    ChangeKind change_kind = ChangeKind::grant; // the change that prepare_change() has prepared
    bool changes_key = false;     // this change conflicts with the row locks of foreign keys
    bool uses_sql_update = false; // this change needs an UPDATE statement
    std::optional<bool> has_role =
        {}; // the caller has the privileges of the row's role, once checked

    const Row *row_or_null() const {
        Assert(is_deformed || !BufferIsValid(buffer));
        return BufferIsValid(buffer) ? &row : nullptr;
    }
};

// Finds and reads the row, even if another session moves it at the same time.
LeaseTuple find_tuple(Table &table, std::string_view name);

// These functions do the same in two steps. A failed try needs only the first one.
LeaseTuple locate_tuple(Table &table, std::string_view name);
void deform_tuple(LeaseTuple &lease);

// Unpins the row.
void unpin_tuple(LeaseTuple &lease);

// Returns true if no other version of the row was committed since it was found.
bool is_unchanged(const LeaseTuple &lease);

// Returns true if another transaction has inserted a row of this name and is still open.
bool is_being_inserted(const LeaseTuple &lease);

// Calls `visit` for each row that is attached to a session.
void for_each_attached(Table &table, void (*visit)(const LeaseTuple &lease, void *arg), void *arg);

// The tenure of a lease in the snapshot of a REPEATABLE READ or SERIALIZABLE transaction, without
// changes of the transaction itself.
struct SnapshotTenure {
    std::optional<std::int64_t> token; // nothing if there was no row
    bool ended = false;                // by a release or break
};
SnapshotTenure tenure_in_snapshot(Table &table, std::string_view name);

} // namespace lease

#endif
