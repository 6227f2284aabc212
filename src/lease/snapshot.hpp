// Finds out whether the snapshot of a REPEATABLE READ or SERIALIZABLE transaction shows what
// earlier holders wrote. Invariant: a fence passes only if the snapshot shows all that was
// committed before the grant.
#ifndef LEASE_LEASE_SNAPSHOT_HPP
#define LEASE_LEASE_SNAPSHOT_HPP

#include "storage/lease_tuple.hpp"

namespace lease {

// Notes a grant by this transaction. Call this while the gate is held, before the new row is
// written. `lease` has the last tenure.
void record_own_grant(const LeaseTuple &lease, std::int64_t token);

// Warns after a noted grant if the transaction goes on without seeing all that the last holder
// wrote.
void warn_of_old_snapshot(std::string_view name, std::int64_t token);

// Does the same if another transaction has started the tenure after the snapshot, as a hand-over
// does.
void warn_of_unseen_grant(Table &table, std::string_view name, std::int64_t token);

// Returns true if the snapshot may hide writes from before the tenure with this token.
bool snapshot_is_too_old(Table &table, std::string_view name, std::int64_t token);

} // namespace lease

#endif
