// One attempt at work that is done once for its key.
// Invariant: a success is recorded only behind the fence, and never in place of one that the work has rolled back.
'use strict';
const { inspect } = require('#host').util;

const { now, sleep } = require('./clock.js');
const { Outage, isTransient, summary } = require('./errors.js');
const { asLoss } = require('./fence.js');
const { interval } = require('./statements.js');

/** @import { Options } from '../index.js' */

/** @param {Options} options */
const asksForRun = ({ once, oncePer, zone, start, attempts }) =>
  once !== undefined || oncePer !== undefined || zone !== undefined || start !== undefined || attempts !== undefined;

/**
 * @param {string} option
 * @param {unknown} time
 */
function intervalOf(option, time) {
  // The server would read digits alone as seconds.
  if (typeof time === 'string' && Number.isNaN(Number(time))) return time;
  if (typeof time === 'number' && Number.isFinite(time)) return interval(time);
  throw new TypeError(`${option} must be a number of milliseconds, or an interval such as '1 day'`);
}

/** @param {any} error */
function detailOf(error) {
  const text = typeof error?.message === 'string' ? error.message : inspect(error);
  return text.replaceAll('\0', '');
}

class Run {
  /** @type {string | undefined} */
  key;
  /** @type {number | undefined} */
  attempt;
  /** Whether the work has called finish(). Its transaction may be committed, rolled back or still open. */
  isFinishedByWork = false;
  #connections;
  #tenure;
  /** The arguments that follow the name and the key. */
  #rules;
  /** @type {string | null | undefined} tells of a success in a period that overlaps this one */
  #overlap;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {import('./tenure.js').Tenure} tenure
   * @param {Options} options
   */
  constructor(connections, tenure, { once, oncePer, zone, start, attempts = 1 }) {
    if ((once === undefined) === (oncePer === undefined)) throw new TypeError('a run needs either once or oncePer');
    if (once !== undefined && typeof once !== 'string')
      throw new TypeError('once must be a string: the key of the work');
    if (once !== undefined && (zone ?? start) !== undefined) throw new TypeError('zone and start need oncePer');
    if (!Number.isInteger(attempts) || attempts < 1)
      throw new RangeError('attempts must be a whole number, at least 1');
    if (tenure.kind !== 'one') throw new TypeError('once and oncePer need a single lease');
    this.key = once;
    this.#rules = [
      attempts,
      once === undefined ? intervalOf('oncePer', oncePer) : null,
      zone,
      intervalOf('start', start ?? 0),
    ];
    this.#connections = connections;
    this.#tenure = tenure;
  }

  /** Fixes the key, and returns whether it may still start. */
  async isDue() {
    try {
      const [key, due, warning, overlap] = await this.#ask('runCheck', [this.key, ...this.#rules]);
      if (warning) this.#tenure.events.logFirst(warning, warning);
      this.key = String(key);
      this.#overlap = overlap;
      return due === 't';
    } catch (/** @type {any} */ cause) {
      if (cause?.code !== '42883') throw cause;
      const why = 'runs need version 1.2: run ALTER EXTENSION lease UPDATE, or the new script lease-hosted.sql';
      throw Object.assign(new Error(why, { cause }), { code: cause.code });
    }
  }

  /** Returns false if the key has succeeded meanwhile, or has no attempt left. */
  async start() {
    const tenure = this.#tenure;
    const send = () => this.#ask('runStart', [this.key, ...this.#rules, tenure.owner]);
    const [attempt] = await this.#record(send, () => tenure.isLost || tenure.stop.isSet);
    if (attempt === null) return false;
    this.attempt = Number(attempt);
    if (this.#overlap) tenure.events.log(this.#overlap);
    return true;
  }

  /**
   * Does the work, and records how it ends.
   *
   * @param {() => unknown} work
   */
  async perform(work) {
    const tenure = this.#tenure;
    try {
      await work();
    } catch (error) {
      if (!tenure.isOver) await this.#fail(detailOf(error));
      throw error;
    }
    if (tenure.isOver || this.isFinishedByWork) return;
    // The work has ended, so only the fence matters: a loss by the clock or by close() is no reason to give up.
    await this.#record(
      () => this.#succeed(),
      () => !tenure.mayHold || now() >= tenure.expiry,
    );
  }

  /** Call it after the release, which waits for the transaction of finish(). */
  async warnOfRollback() {
    if (!this.isFinishedByWork || (await this.#state().catch(() => null)) !== 'lost') return;
    const { events, title } = this.#tenure;
    events.log(`the run of ${title} has not succeeded: the transaction of finish() was rolled back`);
  }

  async #succeed() {
    try {
      await this.#ask('runFinish', [this.#tenure.tokens[0], true, null]);
    } catch (/** @type {any} */ error) {
      // A statement whose answer was lost may have recorded it. But these errors have other causes, too.
      if (!['55000', 'LEASE'].includes(error?.code) || (await this.#state()) !== 'succeeded') throw error;
    }
  }

  async #state() {
    return (await this.#ask('runState', [this.key, this.#tenure.tokens[0]]))[0];
  }

  /**
   * Never throws, because the caller has to get the error of the work.
   *
   * @param {string} detail
   */
  async #fail(detail) {
    const tenure = this.#tenure;
    const until = now() + tenure.times.answer;
    const statement = this.isFinishedByWork ? 'runFinishNowait' : 'runFinish';
    /** @param {string} text */
    const send = (text) =>
      this.#ask(statement, [tenure.tokens[0], false, text]).catch((error) => {
        // By a statement whose answer was lost, or by the work, whose transaction may still be open.
        const isFinished = error?.code === '55000' || (error?.code === '55P03' && this.isFinishedByWork);
        if (!isFinished) throw error;
      });
    const sendAnyhow = () =>
      send(detail).catch((error) => {
        if (error?.code !== '22P05') throw error;
        return send(detail.replace(/\P{ASCII}/gu, '?')); // the database's encoding lacks a character
      });
    await this.#record(sendAnyhow, () => tenure.isLost || now() >= until).catch((error) => {
      if (!tenure.loss) tenure.events.log(`could not record the failure of ${tenure.title}: ${summary(error)}`);
    });
  }

  /**
   * Repeats a statement through an outage.
   *
   * @template T
   * @param {() => Promise<T>} send
   * @param {() => boolean} isTooLate
   */
  async #record(send, isTooLate) {
    const tenure = this.#tenure;
    const outage = new Outage(tenure.events);
    for (;;) {
      try {
        return await send();
      } catch (error) {
        if (!isTransient(error) || isTooLate()) throw tenure.loss ?? asLoss(tenure, error);
        await sleep(outage.retryAt('record the run of', tenure.title, error, tenure.expiry));
      }
    }
  }

  /**
   * Returns the row of the answer. Before the grant, the end of the wait cancels the statement.
   *
   * @param {'runCheck' | 'runStart' | 'runState' | 'runFinish' | 'runFinishNowait'} statement
   * @param {unknown[]} values after the name
   */
  async #ask(statement, values) {
    const { subject, times, mayHold, state } = this.#tenure;
    const stop = state === 'wanted' ? this.#tenure.stop : undefined;
    try {
      const rows = await this.#connections.use({ times, mayHold, stop }, (session, until) =>
        session.ask(session.sql[statement], [subject, ...values], until, stop),
      );
      return rows[0];
    } catch (/** @type {any} */ error) {
      if (error?.code === '22023' && error.hint)
        error.message = [`${error.message}.`, error.detail, error.hint].filter(Boolean).join(' ');
      throw error;
    }
  }
}

exports.Run = Run;
exports.asksForRun = asksForRun;
