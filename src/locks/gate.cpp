#include "locks/gate.hpp"

#include "locks/name_cache.hpp"
#include "locks/resource_owner.hpp"

extern "C" {
#include "access/twophase.h"
}

namespace lease {

namespace {

// Shown as pg_locks.objsubid. PostgreSQL's advisory lock functions use only 1 and 2.
enum TagKind : uint16 {
    lock_kind_gate = 27649,
    lock_kind_queue = 27650, // also hard-coded in the view `leases`
    lock_kind_watch = 27651,
    lock_kind_sequence = 27652,
    lock_kind_keeper = 27653,
    lock_kind_attach = 27654,
    lock_kind_session = 27655,
    lock_kind_purge = 27656,
};

LOCKTAG tag_of(uint32 high, uint32 low, TagKind kind) {
    LOCKTAG tag;
    SET_LOCKTAG_ADVISORY(tag, MyDatabaseId, high, low, kind);
    return tag;
}

uint32 big_endian(const uint8 *bytes) {
    return ((uint32)bytes[0] << 24) | ((uint32)bytes[1] << 16) | ((uint32)bytes[2] << 8) |
           (uint32)bytes[3];
}

struct Digest {
    uint32 high;
    uint32 low;
};

Digest digest_of(std::string_view name) {
    uint8 digest[PG_SHA256_DIGEST_LENGTH];
    pg_cryptohash_ctx *hash = pg_cryptohash_create(PG_SHA256);
    if (pg_cryptohash_init(hash) < 0 ||
        pg_cryptohash_update(hash, (const uint8 *)name.data(), name.size()) < 0 ||
        pg_cryptohash_final(hash, digest, sizeof(digest)) < 0)
        elog(ERROR, "could not compute SHA-256: %s", pg_cryptohash_error(hash));
    pg_cryptohash_free(hash);
    return {big_endian(digest), big_endian(digest + 4)};
}

// A call needs a name's tag several times, and the release usually follows soon. Without this
// cache, hashing would cost a fifth of a batch's instructions.
using Digests = NameCache<Digest, 256>;
Digests digests;
const Digests::Entry *last_lookup;

// Error context callback. A tag holds only a hash, so the name comes from the last gate_tag() call.
void add_lease_to_context(void *tag) {
    const auto *awaited = (const LOCKTAG *)tag;
    if (last_lookup != nullptr && lease_lock_of(*awaited) != LeaseLock::none &&
        awaited->locktag_field2 == last_lookup->value.high &&
        awaited->locktag_field3 == last_lookup->value.low)
        errcontext("while waiting for lease \"%s\"",
                   pnstrdup(last_lookup->bytes, last_lookup->length));
}

} // namespace

LOCKTAG gate_tag(std::string_view name) {
    Digests::Entry &entry = digests.entry_for(name);
    last_lookup = &entry;
    if (entry.is_for(name))
        return tag_of(entry.value.high, entry.value.low, lock_kind_gate);
    const Digest digest = digest_of(name);
    entry.set(name, digest);
    return tag_of(digest.high, digest.low, lock_kind_gate);
}

LOCKTAG queue_tag(const LOCKTAG &gate) {
    return tag_of(gate.locktag_field2, gate.locktag_field3, lock_kind_queue);
}

LOCKTAG watch_tag(const LOCKTAG &gate) {
    return tag_of(gate.locktag_field2, gate.locktag_field3, lock_kind_watch);
}

LOCKTAG sequence_tag() {
    return tag_of(0, 0, lock_kind_sequence);
}

LOCKTAG keeper_tag(Oid table) {
    return tag_of(table, 0, lock_kind_keeper);
}

LOCKTAG attach_tag(Oid table) {
    return tag_of(table, 0, lock_kind_attach);
}

LOCKTAG session_tag(int pid, TimestampTz start) {
    // Fold the start time into the remaining 32 bits. A collision for one PID is very unlikely.
    return tag_of((uint32)pid, (uint32)(start ^ (start >> 32)), lock_kind_session);
}

LOCKTAG purge_tag(TransactionId xid) {
    return tag_of(xid, 0, lock_kind_purge);
}

LeaseLock lease_lock_of(const LOCKTAG &tag) {
    if (tag.locktag_type != LOCKTAG_ADVISORY || tag.locktag_field1 != MyDatabaseId)
        return LeaseLock::none;
    switch (tag.locktag_field4) {
    case lock_kind_gate:
        return LeaseLock::gate;
    case lock_kind_queue:
        return LeaseLock::queue;
    case lock_kind_watch:
        return LeaseLock::watch;
    default:
        return LeaseLock::none;
    }
}

bool is_same_lease(const LOCKTAG &one, const LOCKTAG &other) {
    return one.locktag_field2 == other.locktag_field2 && one.locktag_field3 == other.locktag_field3;
}

// The lock table can outgrow its nominal size by using spare shared memory. With the defaults of
// PostgreSQL 15, it is sized for 7,808 locks and fills up at about 12,700. We therefore allow a
// third more than the nominal size, but rely on spare memory only up to 10,000 locks.
int max_gates() {
    constexpr int64 spare_memory_cap = 10000;
    const int64 size = (int64)max_locks_per_xact * (MaxBackends + max_prepared_xacts);
    const int64 grown = server::lock_table_grows ? Min(size + size / 3, spare_memory_cap) : size;
    return (int)Min(Max(size, grown), PG_INT32_MAX);
}

void check_gate_count(int count) {
    if (count > max_gates())
        ereport(ERROR,
                (errcode(ERRCODE_OUT_OF_MEMORY),
                 errmsg("too many leases for one call (maximum is %d)", max_gates()),
                 errdetail("Each lease that a transaction acquires or releases needs a lock until "
                           "the transaction ends."),
                 errhint("Acquire or release the leases in several transactions, or increase "
                         "\"max_locks_per_transaction\".")));
}

bool try_lock(const LOCKTAG &tag, LOCKMODE mode) {
    LockAcquireResult result = LOCKACQUIRE_NOT_AVAIL;
    with_transaction_owner([&] {
        result = LockAcquire(&tag, mode, false, true);
        // If we are upgrading our own fence and nobody else holds the gate, only waiters are in the
        // way, so a blocking request is granted immediately, unless another fence gets in first.
        if (server::nowait_fails_behind_waiters && result == LOCKACQUIRE_NOT_AVAIL &&
            server::holds_lock(tag, gate_shared) && !has_conflicting_holder(tag, mode))
            result = LockAcquire(&tag, mode, false, false);
    });
    return result != LOCKACQUIRE_NOT_AVAIL;
}

void take_lock(const LOCKTAG &tag, LOCKMODE mode) {
    ErrorContextCallback context = {error_context_stack, add_lease_to_context, (void *)&tag};
    error_context_stack = &context;
    with_transaction_owner([&] { LockAcquire(&tag, mode, false, false); });
    error_context_stack = context.previous;
}

void release_lock(const LOCKTAG &tag, LOCKMODE mode) {
    with_transaction_owner([&] { LockRelease(&tag, mode, false); });
}

bool has_conflicting_holder(const LOCKTAG &tag, LOCKMODE mode) {
    int count = 0;
    VirtualTransactionId *holders = GetLockConflicts(&tag, mode, &count);
    pfree(holders);
    return count > 0;
}

List *gate_holders(const LOCKTAG &gate) {
    int count = 0;
    const VirtualTransactionId *holders = GetLockConflicts(&gate, gate_exclusive, &count);
    List *pids = NIL;
    for (int i = 0; i < count; i++) {
        const PGPROC *process = server::process_of(holders[i]);
        const bool is_running = process != nullptr && server::is_running(process, holders[i]);
        pids = lappend_int(pids, is_running ? process->pid : 0);
    }
    return pids;
}

bool is_held_by_session(const LOCKTAG &tag) {
    if (!try_lock(tag, ShareLock))
        return true;
    release_lock(tag, ShareLock);
    return false;
}

} // namespace lease
