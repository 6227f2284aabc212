// Prepares a row for a change, and finds the transactions that block the change.
// Invariant: a change starts from the newest version of the row.
#ifndef LEASE_STORAGE_ROW_LOCK_HPP
#define LEASE_STORAGE_ROW_LOCK_HPP

#include "locks/wait.hpp"
#include "storage/lease_tuple.hpp"

namespace lease {

enum class RowStatus {
    ready,   // can be changed
    locked,  // another transaction changes the row or has locked it
    changed, // find the row again: it has a newer version, or the call had to wait for the table
};

// Prepares the row for a change, without waiting for row locks. Row locks of foreign keys count
// only if the change concerns a key. Locks the row only if necessary: change_row() also notices
// whether another transaction was faster. For a row that is ready, the call takes RowExclusiveLock
// on the table. If it has to wait for that lock, it releases the tuple and returns `changed`. The
// table then keeps the lock until it is closed.
RowStatus prepare_change(LeaseTuple &lease, ChangeKind change_kind);

// Releases the table lock of prepare_change() if the row will not be changed. Keeps it if the row
// is locked.
void cancel_change(const LeaseTuple &lease);

// The transactions that have locked or changed a row. They may have ended, and may include this
// one.
struct Lockers {
    int count = 0;
    MultiXactMember *members = nullptr;
    bool changes_key = false; // the prepared change conflicts with the row locks of foreign keys
};
Lockers lockers_of(const LeaseTuple &lease);

// Returns true if one of these transactions is open and blocks the change.
bool is_change_blocked(const Lockers &lockers);

// Waits for these transactions, up to the limit. Takes no lock, so find the row again afterwards.
// Release the tuple before the call: its pin could block VACUUM, and deadlocks with VACUUM are not
// detected. Errors: 55P03, 40P01, 57014.
void wait_for_lockers(const Lockers &lockers, const WaitLimit &limit);

} // namespace lease

#endif
