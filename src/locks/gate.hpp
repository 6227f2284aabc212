// The gate of a lease, and the other locks of the extension in PostgreSQL's lock manager. A
// transaction holds a gate until it ends. So a new tenure begins only after the transactions of the
// last tenure have ended.
// Invariant: no session waits for a row while it holds a gate in exclusive mode. Only unique
// indexes that an administrator has added can make it wait, for a row with the same values.
#ifndef LEASE_LOCKS_GATE_HPP
#define LEASE_LOCKS_GATE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// The tags are in the space of advisory locks. Their fourth field (pg_locks.objsubid) differs from
// that of advisory locks of users. A tag has the first 8 bytes of the name's SHA-256. So no user
// can choose a name that has the gate of another lease.
LOCKTAG gate_tag(std::string_view name);
LOCKTAG queue_tag(const LOCKTAG &gate);          // the first waiting session holds it
LOCKTAG watch_tag(const LOCKTAG &gate);          // sessions that watch the lease share it
LOCKTAG sequence_tag();                          // for a session that advances the token sequence
LOCKTAG keeper_tag(Oid table);                   // the keeper of the table holds it
LOCKTAG attach_tag(Oid table);                   // keeps the keeper from ending during an attach
LOCKTAG session_tag(int pid, TimestampTz start); // a session with attached leases holds it
LOCKTAG purge_tag(TransactionId xid);            // the transaction holds it if it is a purge

// What a lock means for a lease of this database.
enum class LeaseLock { none, gate, queue, watch };
LeaseLock lease_lock_of(const LOCKTAG &tag);
bool is_same_lease(const LOCKTAG &one, const LOCKTAG &other);

inline bool is_same_tag(const LOCKTAG &one, const LOCKTAG &other) {
    return memcmp(&one, &other, sizeof(LOCKTAG)) == 0;
}

// A fence takes the gate in shared mode. A grant, release or break takes it in exclusive mode.
constexpr LOCKMODE gate_shared = RowShareLock;
constexpr LOCKMODE gate_exclusive = ExclusiveLock;

// Modes of the attach tag. Many sessions can attach leases at once, and one of them starts the
// keeper. The keeper ends only while no session attaches a lease.
constexpr LOCKMODE attach_shared = RowExclusiveLock;
constexpr LOCKMODE attach_starter = ShareUpdateExclusiveLock;
constexpr LOCKMODE attach_exclusive = ExclusiveLock;

// Returns how many gates one call may take. A full lock table would make queries of all sessions
// fail.
int max_gates();

// Raises error 53200 for more gates than that.
void check_gate_count(int count);

// Takes the lock unless another session holds it in a conflicting mode. Never waits.
bool try_lock(const LOCKTAG &tag, LOCKMODE mode);

// Waits for the lock and takes it. Errors: 55P03 after lock_timeout, 40P01, 57014. Their context
// names the lease, and so do the messages of log_lock_waits.
void take_lock(const LOCKTAG &tag, LOCKMODE mode);

// Releases the lock before the end of the transaction.
void release_lock(const LOCKTAG &tag, LOCKMODE mode);

// Returns true if a transaction of another session holds the lock in a conflicting mode.
bool is_held_by_transaction(const LOCKTAG &tag, LOCKMODE mode);

// Returns true if another session holds the lock in exclusive mode, also outside of a transaction.
bool is_held_by_session(const LOCKTAG &tag);

} // namespace lease

#endif
