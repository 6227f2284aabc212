// Locks that belong to the current (sub)transaction.
// Invariant: such a lock lasts until the (sub)transaction ends or is rolled back.
#ifndef LEASE_LOCKS_RESOURCE_OWNER_HPP
#define LEASE_LOCKS_RESOURCE_OWNER_HPP

#include "server.hpp"

namespace lease {

// Calls `callback`, which takes or releases locks of the (sub)transaction. Without this, a cursor
// that calls the function would own the locks:
// - PostgreSQL would release them when the cursor fails, even in a later savepoint. Then a passed
//   fence would have no gate, and VACUUM FULL would miss an uncommitted grant.
// - PostgreSQL would keep them after a rollback to a savepoint in which the cursor was read.
// The lock on a table with a lease_fenced() trigger belongs to PostgreSQL, and still behaves so.
// After an error, the code that ends the (sub)transaction restores CurrentResourceOwner.
template <typename Callback> void with_transaction_owner(Callback callback) {
    const ResourceOwner caller = CurrentResourceOwner;
    CurrentResourceOwner = CurTransactionResourceOwner;
    callback();
    CurrentResourceOwner = caller;
}

// The locks of dist_lock.
inline void lock_table(Oid relation, LOCKMODE mode) {
    with_transaction_owner([&] { LockRelationOid(relation, mode); });
}

inline bool try_lock_table(Oid relation, LOCKMODE mode) {
    bool locked = false;
    with_transaction_owner([&] { locked = ConditionalLockRelationOid(relation, mode); });
    return locked;
}

inline void unlock_table(Oid relation, LOCKMODE mode) {
    with_transaction_owner([&] { UnlockRelationOid(relation, mode); });
}

} // namespace lease

#endif
