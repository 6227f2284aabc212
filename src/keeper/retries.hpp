// Tells when the keeper repeats an action that has failed.
// Invariant: an action that always fails is repeated and logged every few seconds. An action that
// has failed once is repeated before a short tenure expires.
#ifndef LEASE_KEEPER_RETRIES_HPP
#define LEASE_KEEPER_RETRIES_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// Returns when to repeat an action that has just failed. `since` is the time of its first failure,
// or 0.
Usec next_retry_time(Usec &since);

// Stores the failed actions by the names of their leases. record_failure() returns when to repeat
// the action.
Usec record_failure(std::string_view name);
void forget_failure(std::string_view name);
void forget_old_failures();

// Returns when to repeat the action for this lease, or nothing if the last action succeeded.
std::optional<Usec> retry_time_of(std::string_view name, Usec now);

} // namespace lease

#endif
