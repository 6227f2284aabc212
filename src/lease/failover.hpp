// The part of the recovery period that lease.failover_grace asks for. See recovery.hpp.
//
// Each backend adds its own setting to the time of the promotion. Shared memory records that time,
// and whether the period was skipped or has ended. That state belongs to one promotion, because a
// server cannot be promoted again without a restart, and it reaches neither a standby nor a backup.
//
// Invariant: a session's own setting never shortens the period for another session. A backend that
// cannot use the shared state observes the whole period.
#ifndef LEASE_LEASE_FAILOVER_HPP
#define LEASE_LEASE_FAILOVER_HPP

#include <optional>

#include "core/duration.hpp"

namespace lease {

extern double failover_grace_seconds; // lease.failover_grace

// Returns the end of the period, or nullopt if none is in force. Do not call this on a standby.
std::optional<Usec> failover_period_end();

// Ends the period for all databases until the next restart, and logs that. A rollback does not undo
// it. Returns false, and changes nothing, if this session is in no period. Do not call this on a
// standby. Errors: those of require_intact_settings(), and out of shared memory.
bool skip_failover_period();

// A backend normally reloads its configuration only between statements. A waiter calls this
// between its attempts, so that it notices when an operator shortens the period.
void reload_settings_in_period();

// Returns true if failover_period_end() has returned nullopt in this backend, which is final.
bool failover_is_known_over();

} // namespace lease

#endif
