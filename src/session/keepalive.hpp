// Detects a client whose machine has lost power or network. Its TCP connection stays open, so the
// backend would keep its position in a queue, or its attached leases. We shorten the socket's
// keepalive times to close such a connection after about one TTL.
//
// Invariant: only tcp_keepalives_* settings of 0 (the operating system's default) are overridden,
// except for at most 2 seconds in client_is_reachable().
#ifndef LEASE_SESSION_KEEPALIVE_HPP
#define LEASE_SESSION_KEEPALIVE_HPP

#include "core/duration.hpp"

#include "server.hpp"

namespace lease {

// The backend must have a client.
int client_socket();

// The following functions have no effect on a Unix-domain socket.

// Until the transaction ends, closes the connection if the client's machine is unresponsive for
// about `ttl`, clamped to between 4 seconds and an hour.
void set_client_timeout(Usec ttl);

// Like set_client_timeout(), but lasts until each call has been matched by count_detached_lease(),
// or until DISCARD ALL releases the lock `session`.
void set_client_timeout_while_attached(Usec ttl, const LOCKTAG &session);
void count_detached_lease();

// Checks that the client's machine is still reachable. If it has acknowledged nothing in the last
// second, sends keepalives, and returns false if it acknowledges none within 2 seconds. Returns
// true if that check is impossible: while the client's receive window is full, and outside Linux.
bool client_is_reachable();

} // namespace lease

#endif
