// Detects a client whose machine has lost power or network, which leaves its connection open.
// Invariant: only tcp_keepalives_* settings of 0 (the operating system's default) are overridden,
// except for at most 2 seconds in client_is_reachable().
#ifndef LEASE_SESSION_KEEPALIVE_HPP
#define LEASE_SESSION_KEEPALIVE_HPP

#include "core/duration.hpp"

#include "server.hpp"

namespace lease {

// Returns the socket of the session's client, which must exist.
int client_socket();

// The following functions do nothing for a client that comes through a Unix socket.

// Ends the connection when the machine has not answered for about the ttl, but for at least 4
// seconds and at most an hour. Lasts until the transaction ends.
void set_client_timeout(Usec ttl);

// Does the same for an attached lease. Lasts until the session has detached as many leases as it
// has attached, or has lost its lock `session`, which DISCARD ALL releases.
void set_client_timeout_while_attached(Usec ttl, const LOCKTAG &session);
void count_detached_lease();

// Checks that the client's machine is still reachable. If it has acknowledged nothing in the last
// second, sends keepalives, and returns false if it acknowledges none within 2 seconds. Returns
// true if that check is impossible: while the client's receive window is full, and outside Linux.
bool client_is_reachable();

} // namespace lease

#endif
