// Sends cancel requests to the server.
// Invariant: a request stays open until the server closes it, and exit() waits briefly for that,
// because PgBouncer 1.18 crashes if the sender disconnects while it forwards the request.
#pragma once

#include "threads.hpp"

#include <cstdlib>
#include <libpq-fe.h>

namespace pg_lease::detail {

inline std::atomic<int> pending_cancels{0};
inline std::atomic<pid_t> canceling_process{0}; // This process has registered the exit handler.

inline void finish_canceling() {
    for (const Instant until = now() + exit_timeout; pending_cancels > 0 && now() < until;)
        std::this_thread::sleep_for(close_poll_interval);
}

// This is the exit handler. If a static object's destructor cancels a statement afterwards, it
// registers the handler again.
inline void finish_canceling_at_exit() {
    if (canceling_process.exchange(0) == getpid())
        finish_canceling();
}

// Cancels the running statement from a detached thread. The statement still gets a response. `kept`
// stays open until the cancel request has finished.
inline void cancel_async(PGconn *connection, std::shared_ptr<PGconn> kept = nullptr) {
    const std::shared_ptr<PGcancel> ticket(PQgetCancel(connection), PQfreeCancel);
    if (canceling_process.exchange(getpid()) != getpid() &&
        std::atexit(finish_canceling_at_exit) != 0)
        canceling_process = 0;
    pending_cancels++;
    const bool is_started = run_detached([ticket, kept = std::move(kept)]() mutable {
        char error[256];
        PQcancel(ticket.get(), error, sizeof error);
        kept.reset();
        pending_cancels--;
    });
    if (!is_started)
        pending_cancels--;
}

} // namespace pg_lease::detail
