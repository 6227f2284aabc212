// Prepares a tuple for an update or delete, and finds the transactions whose row locks prevent it.
// Invariant: a change starts from the latest version of the row.
#ifndef LEASE_STORAGE_ROW_LOCK_HPP
#define LEASE_STORAGE_ROW_LOCK_HPP

#include "locks/wait.hpp"
#include "storage/lease_tuple.hpp"

namespace lease {

enum class RowStatus {
    ready,   // can be changed
    locked,  // another open transaction has updated or locked the tuple
    changed, // look it up again: there is a newer version, or we had to wait for the table lock
};

// Checks that the tuple can be changed, without waiting for row locks. FOR KEY SHARE locks conflict
// only if the change affects a key. The tuple is usually left unlocked, because change_row()
// detects a concurrent update anyway.
//
// After `ready`, we hold RowExclusiveLock on the table and have called begin_asynchronous_write().
// If the table lock requires a wait, this unpins the tuple, waits, and returns `changed`. That lock
// is then kept until close_table().
RowStatus prepare_change(LeaseTuple &lease, ChangeKind change_kind);

// Releases the table lock that prepare_change() took, unless it has also locked the tuple.
void cancel_change(const LeaseTuple &lease);

// The transactions in a tuple's xmax. They may have ended, and may include our own.
struct Lockers {
    int count = 0;
    MultiXactMember *members = nullptr;
    bool changes_key = false; // our change also conflicts with FOR KEY SHARE
};
Lockers lockers_of(const LeaseTuple &lease);

// Returns true if another transaction among them is in progress and conflicts with our change.
bool is_change_blocked(const Lockers &lockers);

// Waits for the conflicting lockers. It takes no tuple lock, so look the row up again afterwards.
// Unpin the tuple first, because a pin can block VACUUM, and the deadlock detector does not see
// waits for pins. Errors: lock timeout, deadlock or cancel while waiting.
void wait_for_lockers(const Lockers &lockers, const WaitLimit &limit);

} // namespace lease

#endif
