// Sends the statements of runs, and repeats those that record something.
// Invariant: a locked table of runs delays no renewal, and no record is tried for longer than timing.RECORD_TIMEOUT.
'use strict';
const { Alarm, Stop, now, sleep } = require('./clock.js');
const { inBackground } = require('./context.js');
const { NoAnswer, Outage, isTransient } = require('./errors.js');
const { asLoss } = require('./fence.js');
const timing = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

class Records {
  #connections;
  /** @type {number} */
  #timeout = timing.RECORD_TIMEOUT;
  /** @type {Set<Alarm>} the limits of the records that are being tried */
  #deadlines = new Set();
  /** After a statement has met a lock, records wait in this process instead of the server. */
  #nowaitUntil = 0;

  /** @param {import('./connections.js').Connections} connections */
  constructor(connections) {
    this.#connections = connections;
  }

  close() {
    this.#timeout = timing.RECORD_TIMEOUT_AFTER_CLOSE;
    for (const deadline of this.#deadlines) deadline.set(Math.min(deadline.at, now() + this.#timeout));
  }

  /**
   * Repeats a statement through an outage, or while it meets a lock. The lease is renewed meanwhile.
   *
   * @template T
   * @param {Tenure} tenure
   * @param {(stop: Stop) => Promise<T>} send
   * @param {(error: any) => boolean} isTooLate
   */
  async retry(tenure, send, isTooLate) {
    const stop = new Stop();
    const deadline = new Alarm(() => stop.set(new NoAnswer()));
    const outage = new Outage(tenure.events);
    const horizon = () => Math.min(tenure.expiry, now() + timing.RECORD_BACKOFF_HORIZON);
    /** @param {unknown} error */
    const retryAt = (error) => outage.retryAt('yet record the run of', tenure.title, error, horizon());
    const warning = new Alarm(() => retryAt('the statement waits, perhaps for a lock'));
    deadline.set(now() + this.#timeout);
    warning.set(now() + timing.RECORD_WARNING_DELAY);
    this.#deadlines.add(deadline);
    try {
      for (;;) {
        try {
          return await (tenure.rejection.hasHappened ? inBackground(() => send(stop)) : send(stop));
        } catch (error) {
          const mayRetry = isTransient(error) && !isTooLate(error) && !stop.isSet;
          if (mayRetry) await sleep(retryAt(error), stop);
          if (!mayRetry || stop.isSet) throw tenure.loss ?? asLoss(tenure, error);
        }
      }
    } finally {
      this.#deadlines.delete(deadline);
      deadline.clear();
      warning.clear();
    }
  }

  /**
   * Returns the row of the answer.
   *
   * @param {Tenure} tenure
   * @param {'check' | 'start' | 'finish' | 'state'} statement
   * @param {unknown[]} values after the name
   * @param {Stop} [stop]
   */
  async query({ subject, timeouts, mayHold }, statement, values, stop, isNowait = false) {
    const rows = await this.#connections.useForRun({ timeouts, mayHold, stop }, async (session, until) => {
      const mayWait = !isNowait && !session.isShared && !(mayHold && now() < this.#nowaitUntil);
      const sql = mayWait ? session.sql.runs : session.sql.runsNowait;
      try {
        // The check fails at the lock for which the other statement would wait.
        if (!mayWait && statement === 'state')
          await session.query(sql.check, [subject, values[0], 1, null, null, '0'], until, stop);
        return await session.query(sql[statement], [subject, ...values], until, stop);
      } catch (/** @type {any} */ error) {
        if (error instanceof NoAnswer || (error?.code === '55P03' && !isNowait))
          this.#nowaitUntil = now() + timing.RECORD_NOWAIT_WINDOW;
        throw error;
      }
    });
    return rows[0];
  }
}

exports.Records = Records;
