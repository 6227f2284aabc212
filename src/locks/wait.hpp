// Waits in PostgreSQL's lock manager, which handles deadlocks, timeouts and cancel requests.
#ifndef LEASE_LOCKS_WAIT_HPP
#define LEASE_LOCKS_WAIT_HPP

#include "core/duration.hpp"

#include <optional>

#include "server.hpp"

namespace lease {

// Returns the time of the server's clock, in microseconds. SQL's now() would return the start of
// the transaction.
inline Usec read_clock() {
    return GetCurrentTimestamp();
}

// Returns true if this process has a client, and the platform reports when its socket is closed.
bool can_detect_disconnect();

// How long a wait may last.
struct WaitLimit {
    std::optional<Usec> deadline; // the wait then ends without an error
    bool lock_timeout = false;    // the session's lock_timeout also ends the wait, with error 55P03
    // The session waits for its turn or for a change, which may take hours. log_lock_waits does not
    // report such a wait, and the session exits if its client disconnects.
    bool is_routine = false;
};

// These functions return false if the deadline has ended the wait. Errors: 55P03 after
// lock_timeout, 40P01, 57014.
bool wait_for_lock(const LOCKTAG &tag, LOCKMODE mode, const WaitLimit &limit);
bool wait_for_transaction(TransactionId xid, const WaitLimit &limit);
bool wait_for_transaction(const VirtualTransactionId &transaction, const WaitLimit &limit);

} // namespace lease

#endif
