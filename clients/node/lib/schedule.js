// The loop of schedule(), which asks the server what to do, and then makes an attempt or sleeps.
// Invariant: the server decides when an attempt starts, and decides again under the lease. Once a pass of the loop has
// succeeded, no error ends it.
'use strict';
const { inspect } = require('#host').util;

const { Stop, now, sleep } = require('./clock.js');
const { isFatal, printable, summaryOf } = require('./errors.js');
const { intervalOf } = require('./periods.js');
const { rulesOf, withAdvice } = require('./runs.js');
const { MAX_SCHEDULE_BACKOFF, SCHEDULE_BACKOFF, timeoutsOf } = require('./timeouts.js');

/** @import { Connections } from './connections.js' */
/** @import { ScheduledAttempt } from './runs.js' */

const NEEDS_UPDATE =
  'schedule needs lease 1.12 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql';

/** Runs in its caller's task. */
class Schedule {
  /** Ends the loop. An attempt in progress is stopped through its tenure, like any other run. */
  stop = new Stop();
  #name;
  #events;
  #connections;
  #run;
  #timeouts;
  #rules;
  /** The options retryAfter and within, as statement parameters. */
  #pacing;
  /** @type {string | null} The server needs this back, to notice a period that has passed without a run. */
  #openKey = null;
  /** @type {string | null} */
  #lastWarning = null;

  /**
   * @param {string} name
   * @param {import('../index.js').ScheduleOptions} options
   * @param {import('./events.js').Events} events
   * @param {() => Connections} connections Returns the connections of the current database user.
   * @param {(attempt: ScheduledAttempt) => Promise<boolean>} run Works like run().
   */
  constructor(name, options, events, connections, run) {
    const { retryAfter, within } = options;
    this.#name = name;
    this.#events = events;
    this.#connections = connections;
    this.#run = run;
    this.#timeouts = timeoutsOf(options);
    this.#rules = rulesOf(options);
    this.#pacing = Object.entries({ retryAfter, within }).map(([option, time]) =>
      time === undefined ? null : intervalOf(option, time),
    );
  }

  /** Resolves once `stop` is set. Rejects only at the start, with an error that no retry can cure. */
  async loop() {
    let hasWorked = false;
    let backoff = 0;
    let lastError;
    while (!this.stop.isSet) {
      let pause;
      try {
        pause = await this.#pass();
        lastError = undefined;
      } catch (error) {
        if (this.stop.isSet) return;
        if (!hasWorked && isFatal(error, this.#connections().hasConnected)) throw error;
        const line = `could not schedule lease "${this.#name}", retrying: ${summaryOf(error)}`;
        if (line !== lastError) this.#events.log(line);
        lastError = line;
      }
      hasWorked ||= pause !== undefined;
      backoff = pause === undefined ? Math.min(2 * backoff || SCHEDULE_BACKOFF, MAX_SCHEDULE_BACKOFF) : 0;
      await sleep(now() + (pause ?? backoff), this.stop);
    }
  }

  /** Makes an attempt if the job is due. Returns how long to sleep, or undefined if the attempt was refused. */
  async #pass() {
    const { due, key, seconds, warning, open_key: openKey } = await this.#askServer();
    if (warning && warning !== this.#lastWarning) this.#events.log(warning);
    this.#lastWarning = warning;
    this.#openKey = openKey;
    if (due !== 't') return 1000 * Number(seconds);
    return (await this.#attempt(String(key))) ? 0 : undefined;
  }

  async #askServer() {
    const { stop } = this;
    const values = [this.#name, ...this.#rules, ...this.#pacing, this.#openKey];
    try {
      return await this.#connections().useForRun({ timeouts: this.#timeouts, stop }, async (session, until) => {
        await session.checkPrivileges('run', until, stop);
        const sql = session.isShared ? session.sql.runsNowait : session.sql.runs;
        return session.queryRow(sql.scheduleNext, values, until, stop);
      });
    } catch (/** @type {any} */ error) {
      if (error?.code !== '42883') throw withAdvice(error);
      throw Object.assign(new Error(NEEDS_UPDATE, { cause: error }), { code: '42704' });
    }
  }

  /**
   * Returns whether the attempt has started. An error after the start is the attempt's outcome, and is only logged.
   *
   * @param {string} key
   */
  async #attempt(key) {
    /** @type {ScheduledAttempt} */
    const attempt = { key, pacing: this.#pacing };
    try {
      return await this.#run(attempt);
    } catch (error) {
      if (attempt.number === undefined) throw error;
      const title = `attempt ${attempt.number} of key "${key}" of lease "${this.#name}"`;
      const stack = Error.isError(error) ? `\n${printable(() => inspect(error))}` : '';
      this.#events.log(`${title} has failed: ${summaryOf(error)}${stack}`);
      return true;
    }
  }
}

exports.Schedule = Schedule;
