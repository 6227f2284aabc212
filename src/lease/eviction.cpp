#include "lease/eviction.hpp"

#include <csignal>

#include "locks/gate.hpp"
#include "storage/row_lock.hpp"

namespace lease {

namespace {

constexpr Usec min_silence = 10000000;
constexpr Usec max_exit_wait = 1000000;
constexpr Usec exit_poll_interval = 2000;
constexpr Usec max_gate_wait = 60000000;
constexpr Usec deadlock_check_margin = 100000;

// Returns how long the backend had been idle in a transaction at `now`, according to the current
// snapshot of pg_stat_activity. Returns 0 in any other state, and if track_activities is off.
Usec idle_time(int pid, Usec now) {
    for (int i = 1; i <= pgstat_fetch_stat_numbackends(); i++) {
        const PgBackendStatus &status = pgstat_get_local_beentry_by_index(i)->backendStatus;
        if (status.st_procpid == pid && (status.st_state == STATE_IDLEINTRANSACTION ||
                                         status.st_state == STATE_IDLEINTRANSACTION_ABORTED))
            return Max(now - status.st_state_start_timestamp, 0);
    }
    return 0;
}

// A tenure only looks expired if its renewal is uncommitted, or has committed since the lookup.
bool is_still_expired(const LeaseTuple &lease, Usec now) {
    return *lease.row.expiry <= now && !is_change_blocked(lockers_of(lease)) && is_unchanged(lease);
}

// Checks the session again, because writing the log line of the previous one can take any time.
bool terminate_if_silent(const LeaseTuple &lease, int pid, Usec now, Usec silence) {
    if (!is_still_expired(lease, now))
        return false;
    pgstat_clear_backend_activity_snapshot();
    const Usec idle = idle_time(pid, now);
    if (idle < silence || kill(pid, SIGTERM) != 0)
        return false;
    ereport(LOG_SERVER_ONLY,
            (errmsg("terminating process %d because its fence blocks expired lease \"%s\"", pid,
                    pnstrdup(lease.name.data(), lease.name.size())),
             errdetail("The session had been idle in its transaction for %.1f s.",
                       (double)idle / 1000000.0)));
    return true;
}

// A backend leaves the ProcArray after releasing its locks, whereas its VXID ends before that.
bool have_exited(const List *pids) {
    for (int i = 0; i < list_length(pids); i++)
        if (IsBackendPid(list_nth_int(pids, i)))
            return false;
    return true;
}

// Also waits for whoever was queued for the gate, such as the old holder's release, which now gets
// it only to find that the lease has expired.
bool wait_for_exit(const List *pids, const LOCKTAG &gate) {
    for (Usec waited = 0; waited < max_exit_wait; waited += exit_poll_interval) {
        if (have_exited(pids) && !has_conflicting_holder(gate, gate_shared))
            return true;
        pg_usleep(exit_poll_interval);
        CHECK_FOR_INTERRUPTS();
    }
    return have_exited(pids);
}

} // namespace

// The clock is read first. A backend that has been idle since before then cannot have changed its
// locks since, and cannot be a new process that has reused a PID.
Eviction evict_silent_fences(LeaseTuple &lease) {
    const Usec now = read_clock();
    const LOCKTAG gate = gate_tag(lease.name);
    const Row *row = lease.row_or_null();
    // The holder of an exclusive lock is the only holder, and has an uncommitted grant or release.
    if (row == nullptr || !row->owner || !row->expiry ||
        has_conflicting_holder(gate, gate_shared)) {
        unpin_tuple(lease);
        return {false, now + min_silence};
    }

    const Usec silence = Max(row->ttl.value_or(0), min_silence);
    const List *fences = gate_holders(gate);
    List *terminated = NIL;
    Usec longest_idle = 0;
    pgstat_clear_backend_activity_snapshot();
    for (int i = 0; i < list_length(fences); i++) {
        const int pid = list_nth_int(fences, i);
        const Usec idle = pid != 0 ? idle_time(pid, now) : 0;
        if (idle >= silence && terminate_if_silent(lease, pid, now, silence))
            terminated = lappend_int(terminated, pid);
        else
            longest_idle = Max(longest_idle, idle);
    }
    pgstat_clear_backend_activity_snapshot(); // or the caller's transaction would keep ours
    const Usec silent_at =
        timestamp_after(now, Max(silence - longest_idle, 0)).value_or(timestamp_end);
    const Usec next_at = Max(silent_at, *row->expiry);

    unpin_tuple(lease); // no pin during a wait
    return {terminated != NIL && wait_for_exit(terminated, gate), next_at};
}

// The upper limit lets a waiter notice a renewal that has changed the expiry, or a clock step.
Usec end_of_gate_wait(Usec next_eviction_at) {
    const Usec now = read_clock();
    const Usec deadlock_check_at = now + (Usec)DeadlockTimeout * 1000 + deadlock_check_margin;
    return Max(Min(next_eviction_at, now + max_gate_wait), deadlock_check_at);
}

} // namespace lease
