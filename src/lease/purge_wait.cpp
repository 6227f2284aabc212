#include "lease/purge_wait.hpp"

#include "locks/gate.hpp"

namespace lease {

namespace {

constexpr Usec poll_interval = 5000;

enum class LockerKind : std::uint8_t { ended, purge, other };

LockerKind kind_of(TransactionId xid) {
    if (TransactionIdIsCurrentTransactionId(xid))
        return LockerKind::ended;
    // Check the lock first. A transaction leaves the ProcArray before it releases its locks, so the
    // opposite order could mistake a purge that has just ended for `other`.
    const bool is_purge = has_conflicting_holder(purge_tag(xid), ShareLock);
    if (!TransactionIdIsInProgress(xid))
        return LockerKind::ended;
    return is_purge ? LockerKind::purge : LockerKind::other;
}

// Relies on the enum's order: `other` outranks `purge`, which outranks `ended`.
LockerKind kind_of(const Lockers &lockers) {
    LockerKind kind = LockerKind::ended;
    for (int i = 0; i < lockers.count; i++)
        kind = Max(kind, kind_of(lockers.members[i].xid));
    return kind;
}

} // namespace

void mark_as_purge() {
    try_lock(purge_tag(GetCurrentTransactionId()), ExclusiveLock);
}

// Polls instead of waiting in the lock manager, so that a deadlock with a purge in a longer
// transaction ends at the time limit, without an error.
bool wait_for_purge(const Attempt &attempt, PurgeWait &wait) {
    if (attempt.outcome != Outcome::row_locked)
        return false;
    for (;;) {
        const LockerKind kind = kind_of(attempt.lockers);
        if (kind == LockerKind::other)
            return false;
        wait.saw_purge = true;
        if (wait.remaining <= 0)
            return false;
        wait.remaining -= poll_interval; // even if we do not sleep, to bound the retries
        if (kind == LockerKind::ended)
            return true;
        pg_usleep(poll_interval);
        CHECK_FOR_INTERRUPTS();
    }
}

} // namespace lease
