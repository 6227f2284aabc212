// Implements lease_watch(), which waits for a lease to change hands without trying to acquire it.
// Invariant: a watcher takes the watch lock before it reads the row, so that later writers can find
// and wake it. Polling covers the exceptions in locks/wake.hpp. Sharing the gate instead would make
// every lease_try() fail.
#ifndef LEASE_WAITING_WATCH_HPP
#define LEASE_WAITING_WATCH_HPP

#include <string_view>

#include "waiting/wait_loop.hpp"

namespace lease {

// Waits until the current token differs from `known`, or until the deadline. Returns the current
// token. In `known` and in the result, nullopt means that nobody holds the lease. After a hand-over
// to a waiter, this also waits for the transaction that accepts it, which may set a note. Errors:
// deadlock or cancel.
std::optional<std::int64_t> watch_lease(const WaitingCall &call, std::string_view name,
                                        std::optional<std::int64_t> known);

} // namespace lease

#endif
