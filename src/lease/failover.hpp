// The part of the recovery period that lease.failover_grace asks for. See recovery.hpp.
//
// Invariant: it has no shared state. Each backend derives it from the time of the promotion, so
// neither a restart nor another session's setting can cut it short. A backend asks for that time
// only once, because its server cannot be promoted again without a restart.
#ifndef LEASE_LEASE_FAILOVER_HPP
#define LEASE_LEASE_FAILOVER_HPP

#include <optional>

#include "core/duration.hpp"

namespace lease {

extern double failover_grace_seconds; // lease.failover_grace

// Returns the end of the period, or nullopt if none is in force. Do not call this on a standby.
std::optional<Usec> failover_period_end();

// A backend normally reloads its configuration only between statements. A waiter calls this
// between its attempts, so that it notices when an operator shortens the period.
void reload_settings_in_period();

// Returns true if failover_period_end() has returned nullopt in this backend, which is final.
bool failover_is_known_over();

} // namespace lease

#endif
