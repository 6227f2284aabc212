// The times of a lease, in milliseconds. They are the same as in leasectl and in other languages.
'use strict';
const { interval } = require('./statements.js');

/**
 * @param {unknown} time
 * @param {number} least
 * @param {number} most
 */
const isBetween = (time, least, most) => typeof time === 'number' && time >= least && time <= most;

/**
 * Checks the times of a caller. The server checks `keep`.
 *
 * @param {import('../index.js').Options} options
 */
function timesOf({ ttl = 30_000, wait = 0, keep, grace = Math.min(2000, ttl / 4) }) {
  if (!isBetween(ttl, 1000, Number.MAX_VALUE)) throw new RangeError('ttl must be at least 1000 (milliseconds)');
  if (!isBetween(wait, 0, Infinity)) throw new RangeError('wait must be a number that is not negative');
  if (!isBetween(grace, 0, ttl / 2)) throw new RangeError('grace must be between 0 and half of the ttl');
  if (keep === Infinity) throw new RangeError('keep must be finite');
  /** For a timer that is late, and for clocks that run at different rates. */
  const margin = Math.min(Math.max(ttl / 50, 20), 500);
  return {
    ttl,
    /** The ttl for the server. */
    interval: interval(ttl),
    wait,
    keep,
    grace,
    margin,
    /** From a renewal until the work is told to stop, if no other renewal succeeds. */
    useful: ttl - margin - grace,
    /** From one renewal to the next. */
    renewal: ttl / 3,
    /** Without an answer to a renewal for so long, the connection counts as lost. */
    silence: ttl / 6,
    /** Limit for the answer to a try or a hand-over. */
    answer: Math.min(ttl, 10_000),
    /** Limit for a connection that a held lease needs, in whole seconds. */
    connect: Math.ceil(Math.min(Math.max(ttl / 6000, 2), 10)) * 1000,
  };
}

/** @typedef {ReturnType<typeof timesOf>} Times */

/** Limit for a release, and for close(). */
const RELEASE_TIME = 5000;

/** Limit for the answer to a statement that its caller has given up. */
const CANCEL_TIME = 2000;

exports.CANCEL_TIME = CANCEL_TIME;
exports.RELEASE_TIME = RELEASE_TIME;
exports.timesOf = timesOf;
