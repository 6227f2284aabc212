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

// What this session has read from the registers. A crash ends all sessions, and a session on a
// standby has never read them. So no session keeps this over a recovery.
struct RecoveryState {
    std::uint64_t generation; // table_generation() when the session read them
    Usec end;                 // of the recovery period, or 0
    Usec grace;               // length of the next recovery period, which is on disk
};

RecoveryState cached;

Usec recovery_grace() {
    return (Usec)std::llround(recovery_grace_seconds * 1000000.0);
}

// Returns false also if the setting was raised since, so that the session raises the register.
bool is_state_cached() {
    return cached.generation == table_generation() && cached.grace >= recovery_grace();
}

// Returns the length of the next recovery period. Raises it to the session's setting first, and
// flushes the new value, because later grants do not wait for the disk.
Usec record_grace(const Table &table) {
    const Usec recorded = last_value(table.grace_sequence).value_or(0);
    if (recorded >= recovery_grace())
        return recorded;
    set_last_value(table.grace_sequence, recovery_grace());
    XLogFlush(XactLastRecEnd);
    return recovery_grace();
}

// Returns when the server began to accept writes: at its start, after a crash or at a promotion.
// The WAL writer starts then.
Usec accepts_writes_since() {
    const int processes = pgstat_fetch_stat_numbackends();
    for (int i = 1; i <= processes; i++) {
        const LocalPgBackendStatus *process = pgstat_get_local_beentry_by_index(i);
        if (process != nullptr && process->backendStatus.st_backendType == B_WAL_WRITER)
            return process->backendStatus.st_proc_start_timestamp;
    }
    return read_clock();
}

// Returns the end of the period that the register describes, or 0. If the clock was set back, the
// period begins again, so that it does not last longer than `grace`.
Usec period_end(const std::optional<std::int64_t> &recovery, Usec grace, Usec now) {
    if (recovery && *recovery >= 0)
        return 0;
    return Min(recovery ? -*recovery : accepts_writes_since() + grace, now + grace);
}

void report_period(Usec end) {
    ereport(
        LOG_SERVER_ONLY,
        (errmsg("leases are granted again at %s", timestamptz_to_str(end)),
         errdetail("No lease can be acquired until then. The server may have lost track of leases "
                   "in a crash, failover or restore, and is waiting for them to expire.")));
}

// Reads the registers, and changes them if the server has started or a recovery period has ended.
// The caller holds the lock of the sequence in exclusive mode, and this releases it.
void refresh_state_and_unlock(const Table &table) {
    const Usec grace = record_grace(table);
    const std::optional<std::int64_t> recovery = last_value(table.recovery_sequence);
    const Usec now = read_clock();
    const Usec end = period_end(recovery, grace, now);
    // A copy of a stopped server looks like a restart. So tokens are advanced after each start.
    if (!recovery || (*recovery >= 0 && *recovery < PgStartTime))
        advance_tokens(table);
    if (end > now) {
        if (!recovery)
            report_period(end);
        if (recovery != -end)
            set_last_value(table.recovery_sequence, -end);
    } else if (!recovery || *recovery < PgStartTime) {
        set_last_value(table.recovery_sequence, now);
        if (recovery && *recovery < 0)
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
        allow_asynchronous_commit();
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
