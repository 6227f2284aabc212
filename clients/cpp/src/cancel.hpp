// Asks the server to cancel a statement.
// Invariant: a request stays open until the server closes it, and exit() waits a second for that.
// pgbouncer 1.18 crashes if the sender disconnects while it forwards the request.
#pragma once

#include "threads.hpp"

#include <cstdlib>
#include <libpq-fe.h>

namespace pg_lease::detail {

inline std::atomic<int> pending_cancels{0};
inline std::atomic<pid_t> canceling_process{0}; // has a handler for its exit

inline void finish_canceling() {
    for (const Instant until = now() + exit_timeout; pending_cancels > 0 && now() < until;)
        std::this_thread::sleep_for(1ms);
}

// The destructor of a static object can cancel after this handler, and then registers it again.
inline void finish_canceling_at_exit() {
    if (canceling_process.exchange(0) == getpid())
        finish_canceling();
}

// The statement's answer comes all the same. `kept` is not closed before the request has ended.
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
