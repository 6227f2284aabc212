// Keeps two owners from holding a lease after the server has forgotten a grant.
// A crash can undo an asynchronous commit. A failover or an older backup can also undo others.
// After each recovery, the server grants no lease until all tenures have ended that it may have
// forgotten. Invariants: such a tenure ends within the recovery period. A new token is larger than
// all tokens that the server may have forgotten.
#ifndef LEASE_LEASE_RECOVERY_HPP
#define LEASE_LEASE_RECOVERY_HPP

#include "core/tenure.hpp"
#include "storage/table.hpp"

namespace lease {

extern double recovery_grace_seconds; // lease.recovery_grace

// Returns true if this session knows that the server grants leases. Reads nothing.
bool recovery_is_known_over(const Table &table);

// Returns the end of the recovery period, or nothing if the server grants leases. The first call
// after a start of the server advances the tokens. The caller holds no gate and no buffer pin.
std::optional<Usec> refresh_recovery_period(const Table &table);

// Prepares the session for renewals with an asynchronous commit, unless another session holds the
// lock that this needs. Call this before the row is found.
void try_cache_recovery_state(const Table &table);

// Chooses the commit for a tenure that is granted or renewed at `now`. `last` is the row that the
// change replaces, or null. The commit is asynchronous only if the recovery period covers the loss
// of the change, and if the transaction writes nothing but leases.
void choose_commit_level(const Table &table, const Row *last, Usec ttl, Usec now);

// Returns the end of the recovery period, or nothing. Changes nothing, and works on a standby.
std::optional<Usec> peek_recovery_period(const Table &table);

} // namespace lease

#endif
