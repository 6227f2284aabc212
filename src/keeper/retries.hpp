// Exponential backoff for the keeper's errors.
// Invariant: the first retry comes before a short TTL runs out, while a permanent failure is
// retried and logged only every few seconds.
#ifndef LEASE_KEEPER_RETRIES_HPP
#define LEASE_KEEPER_RETRIES_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// Returns when to retry after a failure. `since` is the time of the first failure in the series,
// and is set here if it is 0.
Usec next_retry_time(Usec &since);

// Track the backoff of each lease. record_failure() returns when to retry.
Usec record_failure(std::string_view name);
void forget_failure(std::string_view name);
void forget_old_failures();

// Returns nullopt if the lease has no recorded failure.
std::optional<Usec> retry_time_of(std::string_view name, Usec now);

} // namespace lease

#endif
