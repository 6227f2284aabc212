// The timeouts of the library, in milliseconds. doc/internals/libraries.md explains those that all languages share.
'use strict';
const { interval } = require('./statements.js');

/**
 * @param {unknown} value
 * @param {number} min
 * @param {number} max
 */
const isBetween = (value, min, max) => typeof value === 'number' && value >= min && value <= max;

/**
 * Validates a caller's durations, and derives the timeouts that depend on the TTL. The server validates `keep`.
 *
 * @param {import('../index.js').Options} options
 */
function timeoutsOf({ ttl = 30_000, wait = 0, keep, grace = Math.min(2000, ttl / 4) }) {
  if (!isBetween(ttl, 1000, Number.MAX_VALUE)) throw new RangeError('ttl must be at least 1000 (milliseconds)');
  if (!isBetween(wait, 0, Infinity)) throw new RangeError('wait must be a number that is not negative');
  if (!isBetween(grace, 0, ttl / 2)) throw new RangeError('grace must be between 0 and half of the ttl');
  if (keep === Infinity) throw new RangeError('keep must be finite');
  const margin = Math.min(Math.max(ttl / 50, 20), 500);
  return {
    ttl,
    /** The TTL as an SQL interval. */
    ttlInterval: interval(ttl),
    wait,
    keep,
    grace,
    /** The margin allows for late timers and for clock drift. */
    margin,
    /** The lease is lost this long after the last successful request was sent. */
    timeUntilLoss: ttl - margin - grace,
    renewalInterval: ttl / 3,
    /** The renewal timeout, after which the renewer retries on another connection. */
    renewal: ttl / 6,
    /** The attempt timeout, which also applies to a hand-over. */
    attempt: Math.min(ttl, 10_000),
    /** The connect timeout while a lease is held, rounded up to whole seconds. */
    renewalConnect: Math.ceil(Math.min(Math.max(ttl / 6000, 2), 10)) * 1000,
  };
}

/** @typedef {ReturnType<typeof timeoutsOf>} Timeouts */

exports.timeoutsOf = timeoutsOf;

/** After the end of a wait, an attempt that is in doubt is retried for this long, or for the TTL if that is shorter. */
exports.IN_DOUBT_TIMEOUT = 5000;
/** The response to lease_acquire may arrive this long after the end of the wait. */
exports.WAIT_SLACK = 5000;
/** A waiter without a connection makes an attempt this often. */
exports.POLL_INTERVAL = 100;
/** The warning about a possible deadlock quotes this value. */
exports.DEADLOCK_WARNING_DELAY = 10_000;
/** The library waits this long for the response to a cancelled statement. An aborted call rejects after it. */
exports.CANCEL_TIMEOUT = 2000;
/** Connecting may take this long for a call that holds no lease. */
exports.CONNECT_TIMEOUT = 10_000;
/** Idle connections are closed after the same time as in pg.Pool. */
exports.IDLE_TIMEOUT = 10_000;
/** The record of a run is retried for this long. */
exports.RECORD_TIMEOUT = 3_600_000;
/** The caller waits this long for a release, and for the record of a failure. */
exports.RELEASE_TIMEOUT = 5000;
/** The caller waits this long for the release of a lost lease. */
exports.LOST_RELEASE_TIMEOUT = 1000;
/** The caller waits this long for a release that a fence blocks, because the fence may be its own. */
exports.FENCE_TIMEOUT = 200;
/** close() and end() wait this long for callbacks, releases and events. */
exports.CLOSE_TIMEOUT = 5000;

// Retries

/** The delay between two retries during an outage stays within these bounds. */
exports.OUTAGE_BACKOFF = { min: 500, max: 30_000 };
/** An attempt that loses its connection after this long had reached the server, so the backoff starts over. */
exports.BACKOFF_RESET_DELAY = 1000;
/** The delay between two attempts of a deferred release doubles within these bounds. */
exports.FENCE_BACKOFF = { min: 30, max: 500 };
/** A deferred release asks the driver this often whether the fenced transaction has ended. */
exports.COMMIT_POLL_INTERVAL = 5;

// Renewals

/** A renewal is retried this long after a locked row or a repeated error. */
exports.RENEWAL_RETRY_DELAY = 200;
/** After sending batches for this long, the renewer checks whether more urgent leases are due. */
exports.RENEWAL_TIME_SLICE = 100;
/** A release waits this long for a renewal that is in flight, because that renewal locks the row. */
exports.RENEWAL_DRAIN_TIMEOUT = 100;
/** A renewal that no lease needs any more keeps the process alive for at most this long. */
exports.LAST_RENEWAL_TIMEOUT = 1000;
/** After the server has refused lease_renew_each, leases are renewed one by one for this long. */
exports.UNBATCHED_RENEWAL_WINDOW = 60_000;

// Records of runs

/** This is the close timeout minus the cancel timeout, so that close() also sees the release. */
exports.RECORD_TIMEOUT_AFTER_CLOSE = 3000;
/** A record that takes this long is reported in the log. */
exports.RECORD_WARNING_DELAY = 2000;
/** The delay between two retries of a record stays below a tenth of this. */
exports.RECORD_BACKOFF_HORIZON = 20_000;
/** After a record has run into a lock, records wait in this process instead of on the server for this long. */
exports.RECORD_NOWAIT_WINDOW = 60_000;

// Connections

/** After connecting has failed, calls share the open connections for this long. */
exports.SHARING_WINDOW = 5000;
/** A polling waiter asks this often whether the server has spare connections. */
exports.SPARE_CHECK_INTERVAL = 1000;
/** TCP keepalive starts after this long, so that a waiter notices a server that has vanished. */
exports.KEEPALIVE_DELAY = 30_000;
/** A cancel request is sent again after this long, because one that overtakes its statement has no effect. */
exports.CANCEL_RETRY_DELAY = 100;
/** A connection that has not closed after this long is destroyed. */
exports.DISCONNECT_TIMEOUT = 1000;

// The event loop

/** Timers stand still while the machine is suspended, so the clock is read at least this often. */
exports.MAX_TIMER_DELAY = 1000;
/** An alarm that fires this late shows that the event loop was blocked. */
exports.BLOCKED_LOOP_DELAY = 100;
/** close() and end() check this often whether the background work has finished. */
exports.CLOSE_POLL_INTERVAL = 10;
/** Delivering events may take this long in one iteration of the event loop. */
exports.EVENT_TIME_SLICE = 2;
/** Log messages on the same topic are combined for this long. */
exports.LOG_THROTTLE_WINDOW = 5000;
