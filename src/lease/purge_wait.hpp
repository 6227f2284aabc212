// Waits for a purge that has locked the row of a lease.
// Invariant: one call waits for purges no longer than purge_wait_limit().
#ifndef LEASE_LEASE_PURGE_WAIT_HPP
#define LEASE_LEASE_PURGE_WAIT_HPP

#include "storage/row_lock.hpp"

namespace lease {

// Marks the current (sub)transaction as a purge, until it ends. Call this before locking rows.
void mark_as_purge();

// Returns one second, or lock_timeout if it is shorter. lease_purge_batches() locks a row for some
// milliseconds. The rest allows for a commit on a slow disk.
inline Usec purge_wait_limit() {
    constexpr Usec max_wait = 1000000;
    return LockTimeout > 0 ? Min((Usec)LockTimeout * 1000, max_wait) : max_wait;
}

// The waits of one call.
struct PurgeWait {
    Usec remaining = purge_wait_limit();
    bool saw_purge = false; // a purge had locked a row, and may have ended since
};

// Waits until the purges among the lockers of a row have ended. Returns true if the caller should
// try again. Returns false if another transaction has locked the row, or if no time is left.
// Errors: 57014.
bool wait_for_purge(const Lockers &lockers, PurgeWait &wait);

} // namespace lease

#endif
