// The timeouts and intervals of leasectl. Those that the client libraries also have use the same
// names, and are explained in doc/internals/libraries.md or in clients/cpp/src/timeouts.hpp.
#pragma once

#include "leasectl/os/clock.hpp"

#include <algorithm>

namespace leasectl {

// Requests

// The connection counts as lost if a statement that should not block takes this long.
constexpr Usec response_timeout = 10 * second;
constexpr Usec connect_timeout = 10 * second;
constexpr Usec min_connect_timeout = 2 * second; // libpq allows no less.
constexpr Usec wait_slack = 5 * second;          // The response to lease_acquire may be this late.
constexpr Usec cancel_timeout = 2 * second;
constexpr Usec release_timeout = 5 * second;
constexpr Usec give_up_timeout = 2 * second; // A place lapses soon afterwards in any case.
// If a release or the record of a run has had no response, a new connection gets this long.
constexpr Usec repeat_timeout = 3 * second;
// The queries that explain an error get little time, because the exit status does not need them.
constexpr Usec advice_timeout = 2 * second;
// With --watch, this replaces response_timeout for the query of ls, runs and waiters.
constexpr Usec list_timeout = 30 * second;
// ls, runs, waiters and doctor name the blocking session after waiting this long for a lock.
constexpr Usec lock_report_delay = 3 * second;
// doctor gives up after waiting this long for a lock, because the lock is then the diagnosis.
constexpr Usec doctor_lock_timeout = 10 * second;
// leasectl watch waits this long in each call of lease_watch.
constexpr Usec watch_timeout = 30 * second;
// A pooler that pauses or stops holds back all its clients until the running statements have
// finished, so behind a pooler, each call waits at most this long.
constexpr Usec pooled_watch_timeout = 2 * second;
// With this interval, a statement that a pooler has lost is detected within a minute.
constexpr Usec pooler_check_interval = 35 * second;

// A holder whose lease a failover has lost must learn of that within the recovery period.
constexpr Usec max_renewal_interval = 10 * second;

// The pause between the polls of a waiter that has had this position in the queue for `age`.
constexpr Usec poll_interval(Usec position, Usec age) {
    return std::min(position * std::clamp(age / 5, 4 * millisecond / 5, 100 * millisecond),
                    800 * millisecond);
}

// Values that depend on the TTL

constexpr Usec renewal_interval(Usec ttl) {
    return std::min(ttl / 3, max_renewal_interval);
}

constexpr Usec renewal_timeout(Usec ttl) {
    return renewal_interval(ttl) / 2;
}

// A holder can afford to wait this long for one response, and still has time for several retries.
constexpr Usec slow_response_timeout(Usec ttl) {
    return ttl / 6;
}

constexpr Usec renewal_connect_timeout(Usec ttl) {
    return std::clamp(slow_response_timeout(ttl), min_connect_timeout, connect_timeout);
}

constexpr Usec attempt_timeout(Usec ttl) {
    return std::min(ttl, response_timeout);
}

constexpr Usec in_doubt_timeout(Usec ttl) {
    return std::min(ttl, 5 * second);
}

// The time between TERM and KILL.
constexpr Usec default_grace(Usec ttl) {
    return std::min(ttl / 4, 2 * second);
}

// The time between KILL and the expiry. It allows for a late scheduler, clock drift, and requests
// that the command has already sent.
constexpr Usec margin(Usec ttl) {
    return std::clamp(ttl / 50, 20 * millisecond, 500 * millisecond);
}

// A job that a recovery period delays

constexpr Usec delay_check_interval = 10 * second; // An operator can shorten the period.
constexpr Usec delay_outage_timeout = minute;      // It counts from the end of the period.
constexpr Usec turn_poll_interval = 500 * millisecond;
constexpr Usec min_delayed_keep = 5 * second; // This much remains for machines with late clocks.

// Recording a run

constexpr Usec record_timeout = 60 * minute;
constexpr Usec record_retry_interval = second;
// The first request to record a failure is canceled well before the release timeout has passed.
constexpr Usec failure_record_timeout = 2 * second;

// Outages

constexpr Usec reconnect_interval = 500 * millisecond;
constexpr Usec min_backoff = 200 * millisecond;  // between attempts to renew
constexpr Usec max_renewal_backoff = 3 * second; // about as with the default TTL
constexpr Usec max_backoff = 30 * second;        // The end of a long outage must be noticed.
constexpr Usec outage_log_interval = 5 * minute; // A long outage would flood the log.
// An outage that lasts this long is logged even if another one was logged recently.
constexpr Usec outage_log_delay = 30 * second;

// Processes

// No signal reports that a process group has become empty, so leasectl and the guard poll.
constexpr Usec group_poll_interval = 20 * millisecond;
constexpr Usec guard_poll_interval = 10 * millisecond;
// A process group that was the job's this recently needs no new proof, so that it stays the job's
// while its members are replaced, or while the command is dying of a signal.
constexpr Usec step_recheck_interval = 500 * millisecond;
// Processes that survive KILL for this long belong to another user or are blocked in the kernel.
constexpr Usec kill_timeout = second;
// The guard sends TERM this much later than leasectl, so that the command usually gets only one.
constexpr Usec guard_term_delay = 100 * millisecond;
// This long after KILL, only zombies are left in the group. Some containers never reap them.
constexpr Usec guard_exit_timeout = 10 * second;
// After leasectl hand-over has reported a loss to its run, it waits this long to be terminated.
constexpr Usec loss_report_timeout = 10 * second;
// The timeout of poll() stands still during a suspend, so the portable wait rereads the clock.
constexpr Usec suspend_check_interval = 100 * millisecond;

// Logging and exiting

// A blocked standard error delays the caller by at most this time.
constexpr Usec log_write_timeout = 50 * millisecond;
// Before it exits, leasectl waits this long for queued log lines and for cancel requests.
constexpr Usec exit_timeout = second;

} // namespace leasectl
