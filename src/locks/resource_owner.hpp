// Assigns heavyweight locks to the (sub)transaction's resource owner instead of the portal's.
// Invariant: such a lock follows the (sub)transaction that took it, whatever happens to the portal.
#ifndef LEASE_LOCKS_RESOURCE_OWNER_HPP
#define LEASE_LOCKS_RESOURCE_OWNER_HPP

#include "server.hpp"

namespace lease {

// Runs `callback`, which takes or releases locks, under CurTransactionResourceOwner. If we are
// called from a cursor, its portal would otherwise own the locks, with two consequences:
// - They would be released when the cursor fails, even in a later savepoint. A fenced transaction
//   would then lose its gate, and VACUUM FULL would miss an uncommitted grant.
// - They would survive the rollback of the savepoint in which the cursor was fetched.
//
// This does not cover the lock on a user's table with a lease_fenced() trigger, which PostgreSQL
// takes itself. After an error, (sub)transaction abort resets CurrentResourceOwner.
template <typename Callback> void with_transaction_owner(Callback callback) {
    const ResourceOwner caller = CurrentResourceOwner;
    CurrentResourceOwner = CurTransactionResourceOwner;
    callback();
    CurrentResourceOwner = caller;
}

// Relation locks with that owner, used for dist_lock.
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
