// Waits for a change of the current tenure.
// Invariant: a session that watches a lease holds its watch lock before it reads the row, so that
// each later change wakes it. The gate cannot serve as this lock, because each try would then fail.
#ifndef LEASE_WAITING_WATCH_HPP
#define LEASE_WAITING_WATCH_HPP

#include <string_view>

#include "waiting/wait_loop.hpp"

namespace lease {

// Waits until the current token differs from `known`, or until the deadline. `known` is empty if no
// owner held the lease. Returns the current token, or nothing if no owner holds the lease. After a
// hand-over to a waiting session, it also waits for that session's transaction, which may set a
// note. Errors: 40P01, 57014.
std::optional<std::int64_t> watch_lease(const WaitingCall &call, std::string_view name,
                                        std::optional<std::int64_t> known);

} // namespace lease

#endif
