// Handles the recovery period that follows a failover or crash, in which the server grants no leases.
// Invariant: a job that is due in the period is delayed instead of skipped, and it holds no connection meanwhile.
'use strict';
const { now, sleep } = require('./clock.js');
const { RECOVERY_END_TOLERANCE } = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

/** @param {Tenure} tenure */
function reasonOf({ recoveryEnd }) {
  const seconds = Math.max(Math.ceil((recoveryEnd - now()) / 1000), 1);
  return `the server grants no leases for another ${seconds} s, because it is recovering from a failover or crash`;
}

/**
 * Sleeps until the end of the period that the latest attempt has found.
 *
 * @param {Tenure} tenure
 */
function awaitRecoveryEnd(tenure) {
  const delayed = `${tenure.title} ${tenure.kind === 'one' ? 'is' : 'are'} delayed`;
  if (!tenure.wasDelayed) tenure.events.logThrottled(delayed, `${delayed}: ${reasonOf(tenure)}`);
  tenure.wasDelayed = true;
  return sleep(tenure.recoveryEnd, tenure.stop);
}

/**
 * Holds the lease of a delayed job before it starts. All machines wake at the same moment, and if a short job had
 * finished before the slowest one made its attempt, it would run twice.
 *
 * @param {Tenure} tenure
 */
async function outlastRivals({ timeouts, stop }) {
  await sleep(now() + timeouts.delayedStart, stop);
  stop.throwIfSet();
}

/**
 * Returns the message for a call that got no lease, or undefined unless a period has outlasted its wait.
 *
 * @param {Tenure} tenure
 */
function recoveryRefusalOf(tenure) {
  if (tenure.recoveryEnd <= tenure.called + tenure.timeouts.wait) return undefined;
  return `${tenure.title} ${tenure.kind === 'one' ? 'was' : 'were'} not acquired: ${reasonOf(tenure)}`;
}

/** Logs the first refusal of each period, for calls that have no error to report it in. */
class RecoveryWarning {
  #reportedEnd = -Infinity;

  /** @param {Tenure} tenure A call that got no lease. */
  logOnce(tenure) {
    if (tenure.recoveryEnd <= this.#reportedEnd + RECOVERY_END_TOLERANCE) return;
    const line = recoveryRefusalOf(tenure);
    if (!line) return;
    this.#reportedEnd = tenure.recoveryEnd;
    tenure.events.log(line);
  }
}

module.exports = { RecoveryWarning, awaitRecoveryEnd, outlastRivals, recoveryRefusalOf };
