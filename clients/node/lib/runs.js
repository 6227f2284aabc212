// One attempt at work that is done once for its key.
// Invariant: a success is recorded only behind the fence, and never in place of one that the work has rolled back.
'use strict';
const { inspect } = require('node:util');

const { now } = require('./clock.js');
const { summary } = require('./errors.js');
const { asLoss } = require('./fence.js');
const { interval } = require('./statements.js');

/** @import { Options } from '../index.js' */
/** @import { Calls } from './calls.js' */
/** @import { Holding } from './holding.js' */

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
  #calls;
  #holding;
  #period;
  #attempts;

  /**
   * Returns nothing if the options ask for no run.
   *
   * @param {Calls} calls
   * @param {Holding} holding
   * @param {Options} options
   */
  static of(calls, holding, options) {
    const { once, oncePer, zone, start, attempts } = options;
    const isAsked = [once, oncePer, zone, start, attempts].some((option) => option !== undefined);
    return isAsked ? new Run(calls, holding, options) : undefined;
  }

  /**
   * @param {Calls} calls
   * @param {Holding} holding
   * @param {Options} options
   */
  constructor(calls, holding, { once, oncePer, zone, start, attempts = 1 }) {
    if ((once === undefined) === (oncePer === undefined)) throw new TypeError('a run needs either once or oncePer');
    if (once !== undefined && typeof once !== 'string')
      throw new TypeError('once must be a string: the key of the work');
    if (once !== undefined && (zone ?? start) !== undefined) throw new TypeError('zone and start need oncePer');
    if (!Number.isInteger(attempts) || attempts < 1)
      throw new RangeError('attempts must be a whole number, at least 1');
    if (holding.kind !== 'one') throw new TypeError('once and oncePer need a single lease');
    this.key = once;
    this.#period = once === undefined ? [intervalOf('oncePer', oncePer), zone, intervalOf('start', start ?? 0)] : [];
    this.#attempts = attempts;
    this.#calls = calls;
    this.#holding = holding;
  }

  /** Fixes the key, and returns whether it may still start. */
  async isDue() {
    const holding = this.#holding;
    try {
      this.key ??= String(await this.#calls.ask(holding, 'period', this.#period));
      return (await this.#calls.ask(holding, 'runDue', [holding.subject, this.key, this.#attempts])) === 't';
    } catch (/** @type {any} */ cause) {
      if (cause?.code !== '42883') throw cause;
      const why = 'runs need version 1.2: run ALTER EXTENSION lease UPDATE, or the new script lease-hosted.sql';
      throw Object.assign(new Error(why, { cause }), { code: cause.code });
    }
  }

  /** Returns false if the key has succeeded meanwhile, or has no attempt left. */
  async start() {
    const values = [this.#holding.subject, this.#holding.owner, this.key, this.#attempts];
    const attempt = await this.#record(() => this.#calls.ask(this.#holding, 'runStart', values));
    if (attempt !== null) this.attempt = Number(attempt);
    return attempt !== null;
  }

  /**
   * Does the work, and records how it ends.
   *
   * @param {() => unknown} work
   */
  async perform(work) {
    const holding = this.#holding;
    try {
      await work();
    } catch (error) {
      if (!holding.isOver) await this.#fail(detailOf(error));
      throw error;
    }
    if (!holding.isOver && !this.isFinishedByWork) await this.#finish(true, null);
  }

  /**
   * Never throws, because the caller has to get the error of the work.
   *
   * @param {string} detail
   */
  async #fail(detail) {
    const holding = this.#holding;
    try {
      await this.#finish(false, detail).catch((error) => {
        if (error?.code !== '22P05') throw error;
        return this.#finish(false, detail.replace(/\P{ASCII}/gu, '?')); // the database's encoding lacks a character
      });
    } catch (error) {
      if (!holding.loss) holding.log(`could not record the failure of ${holding.title}: ${summary(error)}`);
    }
  }

  /**
   * @param {boolean} hasSucceeded
   * @param {string | null} detail
   */
  #finish(hasSucceeded, detail) {
    const { subject, tokens } = this.#holding;
    const statement = this.isFinishedByWork ? 'runFinishNowait' : 'runFinish';
    return this.#record(() =>
      this.#calls.ask(this.#holding, statement, [subject, tokens[0], hasSucceeded, detail]).catch((error) => {
        // By a statement whose answer was lost, or by the work, whose transaction may still be open.
        const isFinished = error?.code === '55000' || (error?.code === '55P03' && this.isFinishedByWork);
        if (!isFinished) throw error;
      }),
    );
  }

  /**
   * @template T
   * @param {() => Promise<T>} send can be repeated
   */
  async #record(send) {
    const holding = this.#holding;
    try {
      return await this.#calls.persist(holding, now() + holding.times.answer, send, 'record the run of');
    } catch (error) {
      throw holding.loss ?? asLoss(holding, error);
    }
  }
}

exports.Run = Run;
