// Sends the statements of runs, and repeats those that record something.
// Invariant: a locked table of runs delays no renewal, and no record is tried for longer than RECORD_TIME.
'use strict';
const { Alarm, Stop, now, sleep } = require('./clock.js');
const { inBackground } = require('./context.js');
const { NoAnswer, Outage, isTransient } = require('./errors.js');
const { asLoss } = require('./fence.js');
const { CANCEL_TIME, RELEASE_TIME } = require('./times.js');

/** @import { Tenure } from './tenure.js' */

const RECORD_TIME = 3_600_000;
const RECORD_TIME_AFTER_CLOSE = RELEASE_TIME - CANCEL_TIME; // so that close() sees the release, too
const QUIET_TIME = 2000; // then the log says that a record waits
const HORIZON = 20_000; // keeps the pauses below a tenth of it
const NOWAIT_TIME = 60_000;

class Records {
  #connections;
  #patience = RECORD_TIME;
  /** @type {Set<Alarm>} the limits of the records that are being tried */
  #limits = new Set();
  /** After a statement has met a lock, records wait in this process instead of the server. */
  #nowaitUntil = 0;

  /** @param {import('./connections.js').Connections} connections */
  constructor(connections) {
    this.#connections = connections;
  }

  close() {
    this.#patience = RECORD_TIME_AFTER_CLOSE;
    for (const limit of this.#limits) limit.set(Math.min(limit.at, now() + this.#patience));
  }

  /**
   * Repeats a statement through an outage, or while it meets a lock. The lease is renewed meanwhile.
   *
   * @template T
   * @param {Tenure} tenure
   * @param {(stop: Stop) => Promise<T>} send
   * @param {(error: any) => boolean} isTooLate
   */
  async persist(tenure, send, isTooLate) {
    const stop = new Stop();
    const limit = new Alarm(() => stop.set(new NoAnswer()));
    const outage = new Outage(tenure.events);
    /** @param {unknown} error */
    const retryAt = (error) =>
      outage.retryAt('yet record the run of', tenure.title, error, Math.min(tenure.expiry, now() + HORIZON));
    const notice = new Alarm(() => retryAt('the statement waits, perhaps for a lock'));
    limit.set(now() + this.#patience);
    notice.set(now() + QUIET_TIME);
    this.#limits.add(limit);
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
      this.#limits.delete(limit);
      limit.clear();
      notice.clear();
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
  async ask({ subject, times, mayHold }, statement, values, stop, isNowait = false) {
    const rows = await this.#connections.useForRun({ times, mayHold, stop }, async (session, until) => {
      const mayWait = !isNowait && !session.isShared && !(mayHold && now() < this.#nowaitUntil);
      const sql = mayWait ? session.sql.runs : session.sql.runsNowait;
      try {
        // The check fails at the lock for which the other statement would wait.
        if (!mayWait && statement === 'state')
          await session.ask(sql.check, [subject, values[0], 1, null, null, '0'], until, stop);
        return await session.ask(sql[statement], [subject, ...values], until, stop);
      } catch (/** @type {any} */ error) {
        if (error instanceof NoAnswer || (error?.code === '55P03' && !isNowait))
          this.#nowaitUntil = now() + NOWAIT_TIME;
        throw error;
      }
    });
    return rows[0];
  }
}

exports.Records = Records;
