// Runs work under leases. index.d.ts documents the calls.
// Invariant: a lease is released only after its work has ended, or by that work.
'use strict';
const { AsyncLocalStorage } = require('#host').asyncHooks;
const { setMaxListeners } = require('#host').events;

const { Acquisition } = require('./acquisition.js');
const { Batches } = require('./batches.js');
const { now, sleep } = require('./clock.js');
const { Connections } = require('./connections.js');
const { isCancelling } = require('./driver.js');
const { afterLoss } = require('./errors.js');
const { Events } = require('./events.js');
const { Lease } = require('./lease.js');
const { checkOptions, checkResult, checkSettings, checkWork, namesOf } = require('./options.js');
const { Releases } = require('./releases.js');
const { Renewer } = require('./renewer.js');
const { Run, asksForRun } = require('./runs.js');
const { isPool, sourceOf } = require('./source.js');
const { Tenure } = require('./tenure.js');
const { RELEASE_TIME, timesOf } = require('./times.js');
const { Waits } = require('./waits.js');

/** @import * as Api from '../index.js' */

const CLOSED = 'the Leases object is closed';

/** @type {import('node:async_hooks').AsyncLocalStorage<Tenure[]>} the tenures whose work has led to the current call */
const enclosing = new AsyncLocalStorage();

/** @type {WeakMap<object, {connections: Connections, tenures: Map<Tenure, unknown>}>} by Leases object, for testing.js */
const parts = new WeakMap();

/** @implements {Api.Leases} */
class Leases {
  #events;
  #connections;
  #releases;
  #acquisition;
  #renewer;
  /** @type {Map<Tenure, (() => void) | undefined>} those that have not ended, and what ends their tie to a signal */
  #tenures = new Map();
  #isClosed = false;

  /**
   * @param {any} database
   * @param {Api.LeasesOptions} [options]
   */
  constructor(database = {}, options = {}) {
    const source = sourceOf(database);
    const settings = { ...(typeof database === 'object' && !isPool(database) ? database : {}), ...options };
    const { log = console.warn, onEvent, connections = 4, waits = Infinity } = settings;
    this.#events = new Events(log, onEvent);
    checkSettings(settings, this.#events);
    this.#connections = new Connections(source, connections);
    const batches = new Batches(this.#connections);
    this.#releases = new Releases(this.#connections, batches);
    this.#acquisition = new Acquisition(
      this.#connections,
      batches,
      new Waits(this.#connections, waits),
      this.#releases,
    );
    this.#renewer = new Renewer(this.#connections, this.#events);
    parts.set(this, { connections: this.#connections, tenures: this.#tenures });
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
    const called = now();
    const tenure = new Tenure(namesOf(names), timesOf(options), this.#events);
    const run = asksForRun(options) ? new Run(this.#connections, tenure, options) : undefined;
    let hasBegun = false;
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= this.#release(tenure, hasBegun ? tenure.times.keep : undefined));
    this.#admit(tenure, options.signal);
    try {
      try {
        if (!this.#hold(tenure, called, await this.#acquisition.take(tenure, run))) return false;
        if (run && !(await run.start())) return false;
        if (tenure.isLost) throw tenure.loss;
        hasBegun = true;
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
    const called = now();
    const tenure = new Tenure(namesOf(names), timesOf({ ...options, wait: options.wait ?? Infinity }), this.#events);
    /** @type {Promise<void> | undefined} */
    let released;
    /** @param {number} [keep] */
    const release = (keep) => (released ??= this.#release(tenure, keep).then(() => this.#forget(tenure)));
    this.#admit(tenure, options.signal);
    try {
      if (!this.#hold(tenure, called, await this.#acquisition.take(tenure))) return await release().then(() => null);
    } catch (error) {
      await release();
      throw error;
    }
    // No work shows when it has stopped. A holder that never calls release() must not keep the lease from others.
    tenure.onLoss = () => {
      void this.#renewer.remove(tenure);
      if (!this.#isClosed) this.#forget(tenure);
    };
    return new Lease(tenure, undefined, () => release(tenure.times.keep));
  }

  /** @param {string} owner */
  async releaseAll(owner) {
    if (this.#isClosed) throw new Error(CLOSED);
    return this.#releases.releaseAll(owner);
  }

  async end() {
    await this.#disconnectAfter(() => false);
  }

  async close() {
    this.#isClosed = true;
    for (const tenure of this.#tenures.keys()) {
      if (tenure.state === 'held') tenure.lose(CLOSED);
      else if (tenure.state === 'wanted') tenure.abort(new Error(CLOSED));
    }
    const callers = this.#enclosing().length; // their work waits for this call
    await this.#disconnectAfter(() => this.#tenures.size > callers);
  }

  /** @param {() => boolean} isWorking */
  async #disconnectAfter(isWorking) {
    const until = now() + RELEASE_TIME;
    const isBusy = () => isWorking() || this.#releases.count > 0 || this.#events.isBusy || isCancelling();
    while (isBusy() && now() < until) await sleep(now() + 10);
    this.#connections.keepsIdle = !this.#isClosed;
    this.#releases.isClosed = this.#isClosed;
    await this.#connections.closeIdle();
  }

  /**
   * @param {Tenure} tenure
   * @param {AbortSignal} [signal]
   */
  #admit(tenure, signal) {
    if (this.#isClosed) throw new Error(CLOSED);
    signal?.throwIfAborted();
    if (tenure.times.wait > 0) this.#warnOfOwnLease(tenure);
    if (!signal) return void this.#tenures.set(tenure, undefined);
    const abort = () => tenure.abort(signal.reason);
    setMaxListeners(0, signal); // many leases may share it
    signal.addEventListener('abort', abort);
    this.#tenures.set(tenure, () => signal.removeEventListener('abort', abort));
  }

  /** @param {Tenure} tenure */
  #forget(tenure) {
    this.#tenures.get(tenure)?.();
    this.#tenures.delete(tenure);
  }

  /**
   * Begins to renew a lease, unless its caller has given up. Returns `isGranted`.
   *
   * @param {Tenure} tenure
   * @param {number} called
   * @param {boolean} isGranted
   */
  #hold(tenure, called, isGranted) {
    tenure.stop.throwIfSet();
    if (!isGranted) return false;
    this.#events.emit('grant', tenure, called);
    this.#renewer.add(tenure);
    return true;
  }

  #enclosing() {
    return enclosing.getStore()?.filter((tenure) => this.#tenures.has(tenure)) ?? [];
  }

  /**
   * No error, because the work need not await the call.
   *
   * @param {Tenure} tenure
   */
  #warnOfOwnLease({ names }) {
    const own = this.#enclosing().find((outer) => !outer.isOver && outer.names.some((name) => names.includes(name)));
    if (!own) return;
    this.#events.log(`the work of ${own.title} waits for its own lease, which is not free before that work ends`);
  }

  /**
   * @param {Tenure} tenure
   * @param {number | undefined} keep
   */
  #release(tenure, keep) {
    tenure.end('released');
    const renewal = this.#renewer.remove(tenure);
    if (!tenure.mayHold) return Promise.resolve();
    return renewal ? renewal.then(() => this.#releases.release(tenure, keep)) : this.#releases.release(tenure, keep);
  }
}

/**
 * @param {Api.Work} work
 * @param {Tenure} tenure
 * @param {Lease} lease
 */
function begin(work, tenure, lease) {
  const outer = enclosing.getStore()?.filter(({ state }) => state === 'held') ?? [];
  return enclosing.run([...outer, tenure], work, lease);
}

exports.Leases = Leases;
exports.parts = parts;
