// Waits for a heavyweight lock or a transaction, with a deadline.
//
// The lock manager provides deadlock detection and query cancel, but no timed wait. We implement a
// deadline by overriding lock_timeout and catching its error in a subtransaction.
#ifndef LEASE_LOCKS_WAIT_HPP
#define LEASE_LOCKS_WAIT_HPP

#include "core/duration.hpp"

#include <optional>

#include "server.hpp"

namespace lease {

// The clock that all leases use: clock_timestamp(), because now() stands still in a transaction.
inline Usec read_clock() {
    return GetCurrentTimestamp();
}

// Returns true if this process has a client, and the platform reports when its socket is closed.
bool can_detect_disconnect();

struct WaitLimit {
    std::optional<Usec> deadline; // reaching it ends the wait without an error
    bool lock_timeout = false;    // also honor the session's lock_timeout, with its usual error

    // Set for queueing and watching, where waiting for hours is normal. log_lock_waits does not
    // report such a wait, and the backend exits if its client disconnects.
    bool is_routine = false;

    Usec already_waited = 0; // by earlier rounds of the same wait, which count towards lock_timeout
};

// These return false at the deadline. wait_for_lock() holds the lock if it returns true. Errors:
// lock timeout (55P03), deadlock (40P01) or cancel (57014).
bool wait_for_lock(const LOCKTAG &tag, LOCKMODE mode, const WaitLimit &limit);
bool wait_for_transaction(TransactionId xid, const WaitLimit &limit);
bool wait_for_transaction(const VirtualTransactionId &transaction, const WaitLimit &limit);

} // namespace lease

#endif
