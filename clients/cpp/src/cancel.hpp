// Sends cancel requests to the server.
// Invariant: a request stays open until the server closes it, and exit() waits briefly for that,
// because PgBouncer 1.18 crashes if the sender disconnects while it forwards the request.
#pragma once

#include "exit.hpp"

#include <libpq-fe.h>

namespace pg_lease::detail {

using PendingCancel = ExitDelay<PGcancel>;

// Cancels the running statement from a detached thread. The statement still gets a response. `kept`
// stays open until the cancel request has finished.
inline void cancel_async(PGconn *connection, std::shared_ptr<PGconn> kept = nullptr) {
    const std::shared_ptr<PGcancel> ticket(PQgetCancel(connection), PQfreeCancel);
    const auto pending = std::make_shared<PendingCancel>();
    run_detached([ticket, kept = std::move(kept), pending]() mutable {
        char error[256];
        PQcancel(ticket.get(), error, sizeof error);
        kept.reset();
    });
}

} // namespace pg_lease::detail
