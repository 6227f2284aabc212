// The extension's heavyweight locks, above all the gate of each lease.
//
// A fence takes the gate in shared mode, and a grant, release or break takes it exclusively. All
// keep it until their transaction ends, so a new tenure cannot begin while a fenced transaction of
// the previous one can still commit. A row lock would cost every fence an XID and WAL, and there
// may be no row to lock.
//
// Invariant: no backend waits for a lease's row lock while it holds the gate exclusively, because
// the row's locker may need the gate next. The exception is a uniqueness check in an index that an
// administrator has added.
#ifndef LEASE_LOCKS_GATE_HPP
#define LEASE_LOCKS_GATE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// Extensions cannot add lock types, so these are advisory lock tags, with a fourth field
// (pg_locks.objsubid) that pg_advisory_lock() cannot produce. A lease's tags contain the first 8
// bytes of the SHA-256 of its name, so nobody can craft a name that shares another lease's gate.
LOCKTAG gate_tag(std::string_view name);
LOCKTAG queue_tag(const LOCKTAG &gate);          // held by the head of the lease's queue
LOCKTAG watch_tag(const LOCKTAG &gate);          // shared by the backends in lease_watch()
LOCKTAG sequence_tag();                          // serializes setval() on our sequences
LOCKTAG keeper_tag(Oid table);                   // held by the table's keeper
LOCKTAG attach_tag(Oid table);                   // keeps the keeper from exiting during an attach
LOCKTAG session_tag(int pid, TimestampTz start); // held by a session that has attached leases
LOCKTAG purge_tag(TransactionId xid);            // marks this transaction as a purge

// Classifies a tag from the lock table. `none` is anything but a per-lease lock in this database.
enum class LeaseLock { none, gate, queue, watch };
LeaseLock lease_lock_of(const LOCKTAG &tag);
bool is_same_lease(const LOCKTAG &one, const LOCKTAG &other);

inline bool is_same_tag(const LOCKTAG &one, const LOCKTAG &other) {
    return memcmp(&one, &other, sizeof(LOCKTAG)) == 0;
}

constexpr LOCKMODE gate_shared = RowShareLock;
constexpr LOCKMODE gate_exclusive = ExclusiveLock;

// Modes of the attach lock. Every attaching transaction holds attach_shared. The one that starts
// the keeper also takes attach_starter, which conflicts with itself but not with attach_shared. An
// idle keeper needs attach_exclusive to exit.
constexpr LOCKMODE attach_shared = RowExclusiveLock;
constexpr LOCKMODE attach_starter = ShareUpdateExclusiveLock;
constexpr LOCKMODE attach_exclusive = ExclusiveLock;

// Returns how many gates one call may take. The limit protects the shared lock table, because
// queries in all sessions fail once it is full.
int max_gates();

// Raises ERRCODE_OUT_OF_MEMORY if `count` exceeds max_gates().
void check_gate_count(int count);

// Takes a transaction-level lock if that is possible without waiting.
bool try_lock(const LOCKTAG &tag, LOCKMODE mode);

// Takes a transaction-level lock, waiting if necessary. Errors: lock timeout, deadlock or cancel
// while waiting. These errors and the messages of log_lock_waits name the lease in their CONTEXT,
// if it was the last one passed to gate_tag().
void take_lock(const LOCKTAG &tag, LOCKMODE mode);

// Releases the lock before the end of the transaction.
void release_lock(const LOCKTAG &tag, LOCKMODE mode);

// Returns true if another backend holds a lock that conflicts with `mode`. Takes no lock, but
// misses a holder that is between transactions, because GetLockConflicts() reports VXIDs.
bool has_conflicting_holder(const LOCKTAG &tag, LOCKMODE mode);

// Returns the PIDs of the other backends that hold the gate, and 0 for each prepared transaction.
List *gate_holders(const LOCKTAG &gate);

// Returns true if another backend holds the lock exclusively, even between transactions. Finds out
// by briefly taking ShareLock.
bool is_held_by_session(const LOCKTAG &tag);

} // namespace lease

#endif
