#include <cmath>

#include "lease/recovery.hpp"

#include "lease/tokens.hpp"
#include "locks/gate.hpp"
#include "locks/wait.hpp"
#include "storage/durability.hpp"
#include "storage/sequence.hpp"

namespace lease {

double recovery_grace_seconds = 0;

namespace {

// This backend's cache of the two sequences. It cannot outlive a recovery, because a crash
// terminates all backends, and those on a standby never fill it.
struct RecoveryState {
    std::uint64_t generation; // table_generation() when it was filled
    Usec end;                 // of the recovery period, or 0
    Usec grace;               // the value of dist_lock_grace, which is flushed
};

RecoveryState cached;

Usec recovery_grace() {
    return (Usec)std::llround(recovery_grace_seconds * 1000000.0);
}

// Raising lease.recovery_grace also invalidates the cache, so that the new value gets recorded.
bool is_state_cached() {
    return cached.generation == table_generation() && cached.grace >= recovery_grace();
}

// Raises dist_lock_grace to at least this session's setting, and returns it. The WAL is flushed
// here, because the asynchronous grants that rely on the new value will not flush it.
Usec record_grace(const Table &table) {
    const Usec recorded = last_value(table.grace_sequence).value_or(0);
    if (recorded >= recovery_grace())
        return recorded;
    set_last_value(table.grace_sequence, recovery_grace());
    XLogFlush(XactLastRecEnd);
    return recovery_grace();
}

// Returns the WAL writer's start time, which is when startup, crash recovery or promotion finished.
// If the period began at the first attempt instead, that attempt would be refused even hours after
// the crash, and its job skipped.
Usec accepts_writes_since() {
    const int processes = pgstat_fetch_stat_numbackends();
    for (int i = 1; i <= processes; i++) {
        const LocalPgBackendStatus *process = pgstat_get_local_beentry_by_index(i);
        if (process != nullptr && process->backendStatus.st_backendType == B_WAL_WRITER)
            return process->backendStatus.st_proc_start_timestamp;
    }
    return read_clock();
}

// Decodes dist_lock_recovery into the end of the period, or 0. The result is capped at `grace` from
// now, in case the clock was set back.
Usec period_end(const std::optional<std::int64_t> &stored, Usec grace, Usec now) {
    if (stored && *stored >= 0)
        return 0;
    return Min(stored ? -*stored : accepts_writes_since() + grace, now + grace);
}

void report_period(Usec end) {
    ereport(
        LOG_SERVER_ONLY,
        (errmsg("leases are granted again at %s", timestamptz_to_str(end)),
         errdetail("No lease can be acquired until then. The server may have lost track of leases "
                   "in a crash, failover or restore, and is waiting for them to expire.")));
}

// Fills the cache, and updates the sequences after a server start or at the end of a period. The
// caller has taken the sequence_tag() lock exclusively.
void refresh_state_and_unlock(const Table &table) {
    const Usec grace = record_grace(table);
    const std::optional<std::int64_t> stored = last_value(table.recovery_sequence);
    const Usec now = read_clock();
    const Usec end = period_end(stored, grace, now);
    // Advance the tokens after a recovery, and also before the first grant after any other start,
    // because restoring a copy of a stopped server looks just like a clean restart. A negative
    // value is below PgStartTime too, so we advance again at the end of a recovery period, in case
    // the copy was taken during it.
    if (!stored || (end <= now && *stored < PgStartTime))
        advance_tokens(table, /*after_recovery=*/!stored);
    if (end > now) {
        if (!stored)
            report_period(end);
        if (stored != -end)
            set_last_value(table.recovery_sequence, -end);
    } else if (!stored || *stored < PgStartTime) {
        set_last_value(table.recovery_sequence, now);
        if (stored && *stored < 0)
            ereport(LOG_SERVER_ONLY, (errmsg("leases are granted again")));
    }
    cached = {table_generation(), end > now ? end : 0, grace};
    release_lock(sequence_tag(), ExclusiveLock);
}

} // namespace

bool recovery_is_known_over(const Table &table) {
    return !OidIsValid(table.recovery_sequence) || (is_state_cached() && cached.end == 0);
}

std::optional<Usec> refresh_recovery_period(const Table &table) {
    if (!is_state_cached() || cached.end <= read_clock()) {
        take_lock(sequence_tag(), ExclusiveLock);
        refresh_state_and_unlock(table);
    }
    return cached.end != 0 ? std::optional<Usec>(cached.end) : std::nullopt;
}

void try_cache_recovery_state(const Table &table) {
    if (recovery_grace_seconds > 0 && OidIsValid(table.recovery_sequence) && !is_state_cached() &&
        try_lock(sequence_tag(), ExclusiveLock))
        refresh_state_and_unlock(table);
}

void choose_commit_level(const Table &table, const Row *last, Usec ttl, Usec now) {
    const Usec grace = recovery_grace();
    if (ttl <= grace && OidIsValid(table.recovery_sequence) && is_state_cached() &&
        surely_expires_by(last, now + grace))
        mark_recoverable_write();
    else
        require_durable_commit();
}

std::optional<Usec> peek_recovery_period(const Table &table) {
    if (RecoveryInProgress() || !OidIsValid(table.recovery_sequence))
        return std::nullopt;
    const Usec grace = Max(last_value(table.grace_sequence).value_or(0), recovery_grace());
    const Usec now = read_clock();
    const Usec end = period_end(last_value(table.recovery_sequence), grace, now);
    return end > now ? std::optional<Usec>(end) : std::nullopt;
}

} // namespace lease
