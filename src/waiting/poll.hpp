// Implements lease_poll() and lease_poll_all(), with which a client waits without occupying a
// backend. A poll is an ordinary attempt that keeps the caller's place if it fails (see
// lease/place.hpp).
//
// Invariant: a poll waits for no gate or row lock, so one statement can poll for many waiters.
#ifndef LEASE_WAITING_POLL_HPP
#define LEASE_WAITING_POLL_HPP

#include "lease/grant_all.hpp"

namespace lease {

struct Poll {
    std::optional<std::int64_t> token; // if the owner now holds the lease
    std::optional<int> position;       // otherwise, starting at 1
};

// Errors: those of grant_nowait().
Poll poll_lease(Table &table, const Request &request);

// Returns the position at the lease that is in the way, or else stores the tokens. Errors: those of
// grant_all_nowait().
std::optional<int> poll_leases(Table &table, const MultiRequest &request, std::int64_t *tokens);

// Removes the owner's places at all the leases, except at `kept_index`.
void leave_other_places(const MultiRequest &request, int kept_index);

} // namespace lease

#endif
