// Waits for one or several leases in their queues.
// Invariants: only the first session in a queue attempts to get the lease. Between its last wait
// and the grant, it checks that its client is still connected. A session waits in one queue at a
// time, and holds none of the leases that it waits for.
#ifndef LEASE_WAITING_QUEUE_HPP
#define LEASE_WAITING_QUEUE_HPP

#include "lease/grant_all.hpp"
#include "waiting/wait_loop.hpp"

namespace lease {

// Waits in the queue until the deadline, and returns the token. Returns nothing if the lease was
// not available before. If a purge has locked the row at the deadline, the first session in the
// queue waits for the purge, up to purge_wait_limit(). It also waits up to a second for an
// uncommitted hand-over to it. `own_row_locked` says that the owner holds the lease, but another
// transaction has locked its row. Errors: 22008, 40P01, 57014.
std::optional<std::int64_t> acquire_lease(const WaitingCall &call, const Request &request,
                                          bool own_row_locked);

// Waits until the deadline for all leases, and stores their tokens. Returns false if they were not
// available together before. Errors: as above.
bool acquire_leases(const WaitingCall &call, const MultiRequest &request, std::int64_t *tokens);

} // namespace lease

#endif
