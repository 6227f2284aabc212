// Handles the recovery period that follows a failover or crash, in which the server grants no leases.
// Invariant: the period never passes for a holder of the lease. It delays a periodic job, and other jobs fail.
'use strict';
const { pg } = require('#host');

const { now, sleep } = require('./clock.js');
const { NotAcquired } = require('./errors.js');
const timing = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

const CANNOT_CONNECT_NOW = '57P03';

/** @param {Tenure} tenure */
function reasonOf({ recoveryEnd }) {
  const seconds = Math.max(Math.ceil((recoveryEnd - now()) / 1000), 1);
  return `the server grants no leases for another ${seconds} s, because it is recovering from a failover or crash`;
}

/** @param {Tenure} tenure */
const refusalOf = (tenure) =>
  `${tenure.title} ${tenure.kind === 'one' ? 'was' : 'were'} not acquired: ${reasonOf(tenure)}`;

/**
 * Returns the error of run(). It looks like that of a server that is starting up, so that the application's handler for
 * an outage catches it.
 *
 * @param {Tenure} tenure
 */
const outageOf = (tenure) =>
  Object.assign(new pg.DatabaseError(refusalOf(tenure), 0, 'error'), { code: CANNOT_CONNECT_NOW, severity: 'ERROR' });

/**
 * Returns the error of acquireOrThrow().
 *
 * @param {Tenure} tenure
 */
function notAcquiredOf(tenure) {
  if (!tenure.isInRecovery)
    return new NotAcquired(`not available: ${tenure.title} (query the view leases to see if it is held)`);
  const recoveryEnd = new Date(Date.now() + tenure.recoveryEnd - now());
  return Object.assign(new NotAcquired(refusalOf(tenure)), { recoveryEnd });
}

/** Paces the attempts of a periodic job that does not wait. It has no effect unless an attempt finds a period. */
class Delay {
  /** The job is retried through an outage until this time. */
  deadline = -Infinity;
  #hasBegun = false;
  #tenure;
  #run;

  /**
   * @param {Tenure} tenure
   * @param {import('./runs.js').Run} run
   */
  constructor(tenure, run) {
    this.#tenure = tenure;
    this.#run = run;
  }

  /** Sleeps after a refused attempt, and holds no connection meanwhile. Returns false if the job is to be skipped. */
  async awaitNextAttempt() {
    const { isInRecovery, recoveryEnd, stop } = this.#tenure;
    if (isInRecovery) this.#begin();
    else if (!this.#hasBegun || !(await this.#run.isStillPending())) return false;
    const time = now();
    this.deadline = Math.max(recoveryEnd, time) + timing.DELAYED_OUTAGE_TIMEOUT;
    const pause = isInRecovery ? Math.min(recoveryEnd - time, timing.MAX_DELAYED_SLEEP) : timing.DELAYED_POLL_INTERVAL;
    await sleep(time + pause, stop);
    return true;
  }

  /** Shortens `keep` by the delay, because it counts from the grant, and would otherwise block the job's next call. */
  shortenKeep() {
    const { timeouts, called } = this.#tenure;
    if (!this.#hasBegun || timeouts.keep === undefined) return;
    timeouts.keep = Math.min(timeouts.keep, Math.max(timeouts.keep - (now() - called), timing.MIN_DELAYED_KEEP));
  }

  #begin() {
    if (this.#hasBegun) return;
    this.#hasBegun = true;
    const { events, title } = this.#tenure;
    events.logThrottled(`${title} ${this.#run.key}`, `${title} is delayed: ${reasonOf(this.#tenure)}`);
  }
}

/** Logs the first refusal of each period, for acquire(), which has no error to report it in. */
class RecoveryWarning {
  #reportedEnd = -Infinity;

  /** @param {Tenure} tenure A call that got no lease. */
  logOnce(tenure) {
    if (!tenure.isInRecovery || Math.abs(tenure.recoveryEnd - this.#reportedEnd) <= timing.RECOVERY_END_TOLERANCE)
      return;
    this.#reportedEnd = tenure.recoveryEnd;
    tenure.events.log(refusalOf(tenure));
  }
}

module.exports = { Delay, RecoveryWarning, notAcquiredOf, outageOf };
