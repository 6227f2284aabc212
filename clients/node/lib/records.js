// Sends the statements of runs, and retries those that record a start or an outcome.
// Invariant: a locked table of runs never delays a renewal, and no record is retried beyond the record timeout.
'use strict';
const { Alarm, Stop, now, sleep } = require('./clock.js');
const { inBackground } = require('./context.js');
const { NoAnswer, Outage, isTransient } = require('./errors.js');
const { asLoss } = require('./fence.js');
const timing = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

/** Each record runs in its caller's task. That of a failure continues in the background if it takes long. */
class Records {
  isClosed = false;
  #connections;
  /** @type {Set<Alarm>} The deadlines of the records in progress. */
  #deadlines = new Set();
  /** Until this time, records retry instead of waiting on the server, because a statement ran into a lock. */
  #nowaitUntil = 0;

  /** @param {import('./connections.js').Connections} connections */
  constructor(connections) {
    this.#connections = connections;
  }

  get #timeout() {
    return this.isClosed ? timing.CLOSING_RECORD_TIMEOUT : timing.RECORD_TIMEOUT;
  }

  close() {
    this.isClosed = true;
    for (const deadline of this.#deadlines) deadline.set(Math.min(deadline.at, now() + this.#timeout));
  }

  /**
   * Retries a statement through an outage or while the table is locked. The lease is renewed meanwhile.
   *
   * @template T
   * @param {Tenure} tenure
   * @param {(stop: Stop) => Promise<T>} send
   * @param {(error: any) => boolean} isTooLate
   * @param {Stop} stop Abandons the statement. The record timeout sets it, too.
   */
  async retry(tenure, send, isTooLate, stop = new Stop()) {
    const deadline = new Alarm(() => stop.set(new NoAnswer()));
    const outage = new Outage(tenure.events);
    const horizon = () => Math.min(tenure.expiry, now() + timing.RECORD_BACKOFF_HORIZON);
    /** @param {unknown} error */
    const retryAt = (error) => outage.retryAt('yet record the run of', `${tenure.title}, retrying`, error, horizon());
    const warning = new Alarm(() =>
      retryAt('no response yet, perhaps because of a table or row lock (see pg_locks if this persists)'),
    );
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
   * Sends one statement of a run, and returns its row, which may be empty.
   *
   * @param {Tenure} tenure
   * @param {'check' | 'start' | 'scheduleStart' | 'finish' | 'state' | 'pending'} statement
   * @param {unknown[]} values The parameters that follow the lease name.
   * @param {Stop} [stop]
   */
  query(tenure, statement, values, stop, { isNowait = false } = {}) {
    const { subject, timeouts, mayHold } = tenure;
    const isStart = statement === 'start' || statement === 'scheduleStart';
    return this.#connections.useForRun({ timeouts, mayHold, stop }, async (session, until) => {
      const isAborted = isStart && tenure.stop.isSet;
      const mayWait = !isNowait && !isAborted && !session.isShared && !(mayHold && now() < this.#nowaitUntil);
      const sql = mayWait ? session.sql.runs : session.sql.runsNowait;
      // A start that has been sent may have used up an attempt, so an abort can cancel it, but must not abandon it.
      if (isStart) tenure.stop.interrupt = mayWait ? () => void session.cancel() : undefined;
      try {
        // A query on a view cannot avoid waiting for a lock, so the check runs first and fails on that lock.
        if (!mayWait && (statement === 'state' || statement === 'pending'))
          await session.query(sql.check, [subject, null, null, '0', 1, values[0]], until, stop);
        return (await session.query(sql[statement], [subject, ...values], until, stop))[0] ?? [];
      } catch (/** @type {any} */ error) {
        if (error instanceof NoAnswer || (error?.code === '55P03' && !isNowait))
          this.#nowaitUntil = now() + timing.LOCKED_TABLE_WINDOW;
        throw error;
      } finally {
        if (isStart) tenure.stop.interrupt = undefined;
      }
    });
  }
}

exports.Records = Records;
