// The library's public entry point. index.d.ts documents its methods.
// Invariant: a lease is released only after its callback has finished, or by the application itself.
'use strict';
const { setMaxListeners } = require('#host').events;

const { now, sleep } = require('./clock.js');
const { isCancelling } = require('./driver.js');
const { afterLoss } = require('./errors.js');
const { Events } = require('./events.js');
const { Lease } = require('./lease.js');
const { runCallback, enclosing } = require('./nesting.js');
const { checkOptions, checkScheduleOptions, checkSettings, checkCallback, namesOf } = require('./options.js');
const { Components } = require('./components.js');
const { RecoveryWarning, notAcquiredOf, outageOf } = require('./recovery.js');
const { withEarlyRejection } = require('./rejection.js');
const { settle } = require('./results.js');
const { Run, hasRunOptions } = require('./runs.js');
const { Schedule } = require('./schedule.js');
const { isPool, sourceOf } = require('./source.js');
const { Tenure } = require('./tenure.js');
const { CLOSE_POLL_INTERVAL, CLOSE_TIMEOUT, timeoutsOf } = require('./timeouts.js');

/** @import * as Api from '../index.js' */
/** @import { EarlyRejection } from './rejection.js' */
/** @import { ScheduledAttempt } from './runs.js' */

const CLOSED = 'the Leases object is closed';

/** @type {WeakMap<object, () => {components: Components, tenures: Tenure[]}>} Gives testing.js access. */
const internals = new WeakMap();

/**
 * Calls the listener when the signal is aborted. Returns a function that removes the listener.
 *
 * @param {AbortSignal} signal
 * @param {() => void} listener
 */
function onAbort(signal, listener) {
  setMaxListeners(0, signal); // Many calls may share one signal.
  signal.addEventListener('abort', listener);
  return () => signal.removeEventListener('abort', listener);
}

/** @implements {Api.Leases} */
class Leases {
  #source;
  #limits;
  #events;
  /** @type {Components[]} The current user's components, then those of earlier users that are still in use. */
  #components;
  /**
   * The calls in progress, each with a function that removes its listener from the caller's signal.
   *
   * @type {Map<Tenure, {components: Components, removeListener?: () => void}>}
   */
  #tenures = new Map();
  /** @type {Set<Schedule>} */
  #schedules = new Set();
  #recoveryWarning = new RecoveryWarning();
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
    this.#components = [new Components(this.#source, this.#limits, this.#events)];
    internals.set(this, () => ({ components: this.#currentComponents(), tenures: [...this.#tenures.keys()] }));
  }

  /**
   * @param {Api.Names} names
   * @param {any} options
   * @param {any} [work]
   */
  run(names, options = {}, work = undefined) {
    if (typeof options === 'function' && work === undefined) [options, work] = [{}, options];
    return withEarlyRejection(options, (rejection) => this.#run(names, options, work, rejection));
  }

  /**
   * @param {Api.Names} names
   * @param {Api.Options} options
   * @param {Api.Work} callback
   * @param {EarlyRejection} rejection
   * @param {ScheduledAttempt} [scheduled]
   */
  async #run(names, options, callback, rejection, scheduled) {
    checkOptions(options, this.#events);
    checkCallback(callback);
    const tenure = new Tenure(namesOf(names), timeoutsOf(options), this.#events, rejection);
    const components = this.#currentComponents();
    const run = hasRunOptions(options) ? new Run(components.records, tenure, options, scheduled) : undefined;
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= components.release(tenure));
    this.#register(tenure, components, options.signal);
    try {
      try {
        if (!components.hold(tenure, await components.acquisition.acquire(tenure, run))) {
          if (tenure.isInRecovery) throw outageOf(tenure);
          return false;
        }
        if (run && !(await run.start())) return false;
        const deliver = () => {
          tenure.deliver();
          return runCallback(callback, tenure, new Lease(tenure, run, release));
        };
        if (run) await run.perform(async () => settle(await deliver()));
        else {
          const parts = settle(await deliver());
          if (parts) await parts;
        }
      } finally {
        await release();
      }
      if (tenure.loss) throw tenure.loss;
      if (run) await run.warnOfRollback();
      return true;
    } catch (error) {
      throw tenure.loss ? afterLoss(error, tenure.loss) : error;
    } finally {
      this.#unregister(tenure);
    }
  }

  /**
   * @param {string} name
   * @param {Api.ScheduleOptions} options
   * @param {Api.Work} work
   */
  async schedule(name, options, work) {
    checkScheduleOptions(options, this.#events);
    checkCallback(work);
    const names = namesOf(name);
    if (names.length > 1) throw new TypeError('schedule() needs a single lease');
    const { ttl, grace, signal, oncePer, zone, start, attempts } = options;
    const runOptions = { ttl, grace, signal, oncePer, zone, start, attempts };
    /** @param {ScheduledAttempt} attempt */
    const run = (attempt) =>
      withEarlyRejection(runOptions, (rejection) => this.#run(names, runOptions, work, rejection, attempt));
    const schedule = new Schedule(names[0], options, this.#events, () => this.#currentComponents().connections, run);
    if (this.#isClosed) throw new Error(CLOSED);
    if (signal?.aborted) return;
    const removeListener = signal && onAbort(signal, () => schedule.stop.set(signal.reason));
    this.#schedules.add(schedule);
    try {
      await schedule.loop();
    } finally {
      this.#schedules.delete(schedule);
      removeListener?.();
    }
  }

  /**
   * @param {Api.Names} names
   * @param {Api.AcquireOptions} [options]
   * @returns {Promise<any>}
   */
  acquire(names, options = {}) {
    return withEarlyRejection(options, (rejection) => this.#acquire(names, options, rejection));
  }

  /**
   * @param {Api.Names} names
   * @param {Api.AcquireOptions} [options]
   * @returns {Promise<any>}
   */
  acquireOrThrow(names, options = {}) {
    return withEarlyRejection(options, (rejection) => this.#acquire(names, options, rejection, { isRequired: true }));
  }

  /**
   * @param {Api.Names} names
   * @param {Api.AcquireOptions} options
   * @param {EarlyRejection} rejection
   */
  async #acquire(names, options, rejection, { isRequired = false } = {}) {
    checkOptions(options, this.#events);
    if (hasRunOptions(options))
      throw new TypeError("the options once and oncePer need run(), which records the job's outcome");
    const timeouts = timeoutsOf({ ...options, wait: options.wait ?? Infinity });
    const tenure = new Tenure(namesOf(names), timeouts, this.#events, rejection);
    const components = this.#currentComponents();
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= components.release(tenure).then(() => this.#unregister(tenure)));
    this.#register(tenure, components, options.signal);
    try {
      if (!components.hold(tenure, await components.acquisition.acquire(tenure))) {
        if (isRequired) throw notAcquiredOf(tenure);
        this.#recoveryWarning.logOnce(tenure);
        return await release().then(() => null);
      }
    } catch (error) {
      await release();
      throw error;
    }
    tenure.isDelivered = true;
    // Without a callback, the library cannot know when the holder has stopped. Renewals therefore end at the loss, so
    // that a holder that never calls release() does not block others.
    tenure.onLoss = () => {
      void components.renewer.remove(tenure);
      if (!this.#isClosed) this.#unregister(tenure);
    };
    return new Lease(tenure, undefined, release, !isRequired && timeouts.wait < Infinity);
  }

  /** @param {string} owner */
  async releaseAll(owner) {
    if (this.#isClosed) throw new Error(CLOSED);
    return this.#currentComponents().releases.releaseAll(owner);
  }

  /** Waits only for those calls that have rejected early, because the application can await the others itself. */
  async end() {
    await this.#disconnectAfter(() => this.#tenures.keys().some(({ rejection }) => rejection.hasHappened));
  }

  /** Tells all calls to stop, and blocks for up to the close timeout plus the disconnect timeout. */
  async close() {
    this.#isClosed = true;
    for (const { stop } of this.#schedules) stop.set(new Error(CLOSED));
    for (const tenure of this.#tenures.keys()) {
      if (tenure.state === 'held') tenure.lose(CLOSED);
      else if (tenure.state === 'acquiring') tenure.abort(new Error(CLOSED));
    }
    for (const { records } of this.#components) records.close();
    // A callback that calls close() is waiting for it, so close() must not wait for that callback.
    const callers = enclosing().filter((tenure) => this.#tenures.has(tenure)).length;
    await this.#disconnectAfter(() => this.#tenures.size > callers);
    // Only a lease from acquire() has `onLoss`. One from run() is still released when its callback returns.
    for (const { title, isInUse, onLoss } of this.#tenures.keys())
      if (onLoss && isInUse)
        this.#events.logThrottled('left', `${title} was left to expire: call release() before close()`);
  }

  /**
   * Waits up to the close timeout for calls, releases, events and cancel requests, because a process that exits would
   * abandon them. It then closes the idle connections, which can take up to the disconnect timeout.
   *
   * @param {() => boolean} hasActiveCalls
   */
  async #disconnectAfter(hasActiveCalls) {
    const until = now() + CLOSE_TIMEOUT;
    const isReleasing = () => this.#components.some(({ releases }) => releases.pending > 0);
    const isBusy = () => hasActiveCalls() || isReleasing() || this.#events.isBusy || isCancelling();
    while (isBusy() && now() < until) await sleep(now() + CLOSE_POLL_INTERVAL);
    if (this.#isClosed) await Promise.all(this.#components.map(({ connections }) => connections.close()));
    else await Promise.all(this.#components.map(({ connections }) => connections.idle.close()));
  }

  /** Switches to new components when the pool's user changes, because the application's fences will use that role. */
  #currentComponents() {
    if (this.#isClosed || !this.#source.hasNewUser()) return this.#components[0];
    const current = new Components(this.#source, this.#limits, this.#events);
    current.connections.hasConnected = this.#components[0].connections.hasConnected;
    const withCalls = new Set(this.#tenures.values().map(({ components }) => components));
    const earlier = this.#components;
    this.#components = [current];
    for (const components of earlier) {
      components.connections.hasOldUser = true;
      if (withCalls.has(components) || components.releases.pending > 0) this.#components.push(components);
      else void components.connections.close();
    }
    return current;
  }

  /**
   * @param {Tenure} tenure
   * @param {Components} components
   * @param {AbortSignal} [signal]
   */
  #register(tenure, components, signal) {
    if (this.#isClosed) throw new Error(CLOSED);
    signal?.throwIfAborted();
    if (!signal) return void this.#tenures.set(tenure, { components });
    this.#tenures.set(tenure, { components, removeListener: onAbort(signal, () => tenure.abort(signal.reason)) });
  }

  /** @param {Tenure} tenure */
  #unregister(tenure) {
    tenure.rejection.cancel();
    this.#tenures.get(tenure)?.removeListener?.();
    this.#tenures.delete(tenure);
  }
}

exports.Leases = Leases;
exports.internals = internals;
