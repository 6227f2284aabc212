// Runs work under leases. index.d.ts documents the calls.
// Invariant: a lease is released only after its work has ended, or by that work.
'use strict';
const { setMaxListeners } = require('#host').events;

const { now, sleep } = require('./clock.js');
const { isCancelling } = require('./driver.js');
const { afterLoss } = require('./errors.js');
const { Events } = require('./events.js');
const { Lease } = require('./lease.js');
const { begin, enclosing } = require('./nesting.js');
const { checkOptions, checkResult, checkSettings, checkWork, namesOf } = require('./options.js');
const { Parts } = require('./parts.js');
const { Run, asksForRun } = require('./runs.js');
const { isPool, sourceOf } = require('./source.js');
const { Tenure } = require('./tenure.js');
const { RELEASE_TIME, timesOf } = require('./times.js');

/** @import * as Api from '../index.js' */

const CLOSED = 'the Leases object is closed';

/** @type {WeakMap<object, () => {parts: Parts, tenures: Tenure[]}>} by Leases object, for testing.js */
const insides = new WeakMap();

/** @implements {Api.Leases} */
class Leases {
  #source;
  #limits;
  #events;
  /** @type {Parts[]} those of the current login first, then those of earlier logins that calls still use */
  #parts;
  /** @type {Map<Tenure, {parts: Parts, untie?: () => void}>} those that have not ended, and their tie to a signal */
  #tenures = new Map();
  #isClosed = false;

  /**
   * @param {any} database
   * @param {Api.LeasesOptions} [options]
   */
  constructor(database = {}, options = {}) {
    this.#source = sourceOf(database);
    const settings = { ...(typeof database === 'object' && !isPool(database) ? database : {}), ...options };
    const { log = console.warn, onEvent, connections, waits } = settings;
    this.#events = new Events(log, onEvent);
    checkSettings(settings, this.#events);
    this.#limits = { connections, waits };
    this.#parts = [new Parts(this.#source, this.#limits, this.#events)];
    insides.set(this, () => ({ parts: this.#currentParts(), tenures: [...this.#tenures.keys()] }));
  }

  /**
   * @param {Api.Names} names
   * @param {any} options
   * @param {any} [work]
   */
  async run(names, options = {}, work = undefined) {
    if (typeof options === 'function' && work === undefined) [options, work] = [{}, options];
    checkOptions(options, this.#events);
    checkWork(work);
    const tenure = new Tenure(namesOf(names), timesOf(options), this.#events);
    return await tenure.rejection.race(this.#run(tenure, options, work));
  }

  /**
   * @param {Tenure} tenure
   * @param {Api.Options} options
   * @param {Api.Work} work
   */
  async #run(tenure, options, work) {
    const called = now();
    const parts = this.#currentParts();
    const run = asksForRun(options) ? new Run(parts.records, tenure, options) : undefined;
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= parts.release(tenure));
    this.#admit(tenure, parts, options.signal);
    try {
      try {
        if (!parts.hold(tenure, called, await parts.acquisition.take(tenure, run))) return false;
        if (run && !(await run.start())) return false;
        tenure.begin();
        const lease = new Lease(tenure, run, release);
        if (run) await run.perform(async () => checkResult(await begin(work, tenure, lease)));
        else checkResult(await begin(work, tenure, lease));
      } finally {
        await release();
      }
      if (tenure.loss) throw tenure.loss;
      if (run) await run.warnOfRollback();
      return true;
    } catch (error) {
      throw tenure.loss ? afterLoss(error, tenure.loss) : error;
    } finally {
      this.#forget(tenure);
    }
  }

  /**
   * @param {Api.Names} names
   * @param {Api.AcquireOptions} [options]
   * @returns {Promise<any>}
   */
  async acquire(names, options = {}) {
    checkOptions(options, this.#events);
    if (asksForRun(options)) throw new TypeError('once and oncePer need run(), which records the outcome of the work');
    const tenure = new Tenure(namesOf(names), timesOf({ ...options, wait: options.wait ?? Infinity }), this.#events);
    return await tenure.rejection.race(this.#acquire(tenure, options.signal));
  }

  /**
   * @param {Tenure} tenure
   * @param {AbortSignal} [signal]
   */
  async #acquire(tenure, signal) {
    const called = now();
    const parts = this.#currentParts();
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= parts.release(tenure).then(() => this.#forget(tenure)));
    this.#admit(tenure, parts, signal);
    try {
      if (!parts.hold(tenure, called, await parts.acquisition.take(tenure))) return await release().then(() => null);
    } catch (error) {
      await release();
      throw error;
    }
    tenure.hasBegun = true;
    // No work shows when it has stopped. A holder that never calls release() must not keep the lease from others.
    tenure.onLoss = () => {
      void parts.renewer.remove(tenure);
      if (!this.#isClosed) this.#forget(tenure);
    };
    return new Lease(tenure, undefined, release);
  }

  /** @param {string} owner */
  async releaseAll(owner) {
    if (this.#isClosed) throw new Error(CLOSED);
    return this.#currentParts().releases.releaseAll(owner);
  }

  async end() {
    await this.#disconnectAfter(() => [...this.#tenures.keys()].some(({ rejection }) => rejection.hasHappened));
  }

  async close() {
    this.#isClosed = true;
    for (const tenure of this.#tenures.keys()) {
      if (tenure.state === 'held') tenure.lose(CLOSED);
      else if (tenure.state === 'wanted') tenure.abort(new Error(CLOSED));
    }
    for (const { records } of this.#parts) records.close();
    const callers = enclosing().filter((tenure) => this.#tenures.has(tenure)).length; // their work waits for this call
    await this.#disconnectAfter(() => this.#tenures.size > callers);
    for (const { title, state, onLoss } of this.#tenures.keys())
      if (onLoss && state === 'held')
        this.#events.logFirst('left', `close() leaves ${title} to expire, because release() was not called`);
  }

  /** @param {() => boolean} isWorking */
  async #disconnectAfter(isWorking) {
    const until = now() + RELEASE_TIME;
    const isReleasing = () => this.#parts.some(({ releases }) => releases.count > 0);
    const isBusy = () => isWorking() || isReleasing() || this.#events.isBusy || isCancelling();
    while (isBusy() && now() < until) await sleep(now() + 10);
    await Promise.all(this.#parts.map((parts) => parts.disconnect(this.#isClosed)));
  }

  /** Follows a pool to its new login, because the application's fences will have that role. */
  #currentParts() {
    if (this.#isClosed || !this.#source.hasNewLogin()) return this.#parts[0];
    const current = new Parts(this.#source, this.#limits, this.#events);
    current.connections.hasLoggedIn = this.#parts[0].connections.hasLoggedIn;
    const withCalls = new Set([...this.#tenures.values()].map(({ parts }) => parts));
    const earlier = this.#parts;
    this.#parts = [current];
    for (const parts of earlier) {
      parts.connections.hasOldLogin = true;
      if (withCalls.has(parts) || parts.releases.count > 0) this.#parts.push(parts);
      else void parts.disconnect(true);
    }
    return current;
  }

  /**
   * @param {Tenure} tenure
   * @param {Parts} parts
   * @param {AbortSignal} [signal]
   */
  #admit(tenure, parts, signal) {
    if (this.#isClosed) throw new Error(CLOSED);
    signal?.throwIfAborted();
    if (!signal) return void this.#tenures.set(tenure, { parts });
    const abort = () => tenure.abort(signal.reason);
    setMaxListeners(0, signal); // many leases may share it
    signal.addEventListener('abort', abort);
    this.#tenures.set(tenure, { parts, untie: () => signal.removeEventListener('abort', abort) });
  }

  /** @param {Tenure} tenure */
  #forget(tenure) {
    tenure.rejection.cancel();
    this.#tenures.get(tenure)?.untie?.();
    this.#tenures.delete(tenure);
  }
}

exports.Leases = Leases;
exports.insides = insides;
