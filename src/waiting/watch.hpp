// Implements lease_watch(), which waits for a lease to change hands without trying to acquire it.
// Invariant: a watcher takes the watch lock before it reads the row, so that every later change
// wakes it. Sharing the gate instead would make every lease_try() fail.
#ifndef LEASE_WAITING_WATCH_HPP
#define LEASE_WAITING_WATCH_HPP

#include <string_view>

#include "waiting/wait_loop.hpp"

namespace lease {

// Waits until the current token differs from `known`, or until the deadline, and returns it. In
// both, nullopt means that nobody holds the lease. After a hand-over to a waiter, this also waits
// for the transaction that accepts it, which may set a note. Errors: deadlock or cancel.
std::optional<std::int64_t> watch_lease(const WaitingCall &call, std::string_view name,
                                        std::optional<std::int64_t> known);

} // namespace lease

#endif
