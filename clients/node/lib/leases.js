// Runs work under leases. index.d.ts documents the calls.
// Invariant: a lease is released only after its work has ended, or by that work.
'use strict';
const { AsyncLocalStorage } = require('node:async_hooks');
const { setMaxListeners } = require('node:events');
const { isGeneratorFunction } = require('node:util').types;

const { Calls } = require('./calls.js');
const { now, sleep } = require('./clock.js');
const { Connections } = require('./connections.js');
const { afterLoss } = require('./errors.js');
const { Holding } = require('./holding.js');
const { Lease } = require('./lease.js');
const { Renewer } = require('./renewer.js');
const { Run } = require('./runs.js');
const { isPool, sourceOf } = require('./source.js');
const { interval } = require('./statements.js');
const { RELEASE_TIME, timesOf } = require('./times.js');
const { Waits } = require('./waits.js');

/** @import * as Api from '../index.js' */

const CLOSED = 'the Leases object is closed';

/** @type {AsyncLocalStorage<Holding[]>} the holdings whose work has led to the current call */
const enclosing = new AsyncLocalStorage();

/** @type {WeakMap<object, {calls: Calls, holdings: Set<Holding>}>} by Leases object, for testing.js */
const parts = new WeakMap();

/**
 * @param {string} option
 * @param {number} limit
 * @param {number} least
 */
function checkLimit(option, limit, least) {
  if (limit === Infinity || (Number.isInteger(limit) && limit >= least)) return limit;
  throw new RangeError(`${option} must be a whole number, at least ${least}`);
}

/**
 * @param {any} options
 * @param {any} work
 * @returns {[Api.Options, Api.Work]}
 */
function checkArguments(options = {}, work) {
  if (typeof options === 'function' && work === undefined) return checkArguments({}, options);
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new TypeError('the options must be an object, such as { ttl: 5000 }');
  if (typeof work !== 'function' || isGeneratorFunction(work))
    throw new TypeError('the work must be a plain or async function');
  if (options.signal && !('aborted' in options.signal))
    throw new TypeError('signal must be an AbortSignal, such as controller.signal');
  return [options, work];
}

/** @implements {Api.Leases} */
class Leases {
  #log;
  #connections;
  #calls;
  #waits;
  #renewer;
  /** @type {Set<Holding>} of the calls of run() that have not returned */
  #holdings = new Set();
  #isClosed = false;

  /**
   * @param {any} database
   * @param {Api.LeasesOptions} [options]
   */
  constructor(database = {}, options = {}) {
    const inSettings = typeof database === 'object' && !isPool(database) ? database : {};
    const { log = console.warn, connections = 4, waits = Infinity } = { ...inSettings, ...options };
    this.#log = (/** @type {string} */ line) => {
      try {
        log(line);
      } catch (error) {
        console.warn(line, error); // the work must still be told
      }
    };
    this.#connections = new Connections(sourceOf(database));
    this.#calls = new Calls(this.#connections, checkLimit('connections', connections, 1));
    this.#waits = new Waits(this.#connections, this.#calls, checkLimit('waits', waits, 0));
    this.#renewer = new Renewer(this.#connections, this.#log);
    parts.set(this, { calls: this.#calls, holdings: this.#holdings });
  }

  /**
   * @param {Api.Names} names
   * @param {Api.Options | Api.Work} second
   * @param {Api.Work} [third]
   */
  async run(names, second, third) {
    const [options, work] = checkArguments(second, third);
    const holding = new Holding(names, timesOf(options), this.#log);
    const run = Run.of(this.#calls, holding, options);
    const { signal } = options;
    const abort = () => holding.abort(signal?.reason);
    if (this.#isClosed) throw new Error(CLOSED);
    signal?.throwIfAborted();
    if (signal) setMaxListeners(0, signal); // many leases may share it
    signal?.addEventListener('abort', abort);
    this.#holdings.add(holding);
    try {
      const hasRun = await this.#hold(holding, run, work);
      if (hasRun && holding.loss) throw holding.loss;
      return hasRun;
    } catch (error) {
      throw holding.loss ? afterLoss(error, holding.loss) : error;
    } finally {
      signal?.removeEventListener('abort', abort);
      this.#holdings.delete(holding);
    }
  }

  /** @param {string} owner */
  async releaseAll(owner) {
    if (this.#isClosed) throw new Error(CLOSED);
    return this.#calls.releaseAll(owner);
  }

  async end() {
    await this.#disconnectAfter(() => false);
  }

  async close() {
    this.#isClosed = true;
    for (const holding of this.#holdings) {
      if (holding.state === 'held') holding.lose(CLOSED);
      else if (holding.state === 'wanted') holding.abort(new Error(CLOSED));
    }
    const callers = this.#enclosing().length; // their work waits for this call
    await this.#disconnectAfter(() => this.#holdings.size > callers);
  }

  /** @param {() => boolean} isWorking */
  async #disconnectAfter(isWorking) {
    const until = now() + RELEASE_TIME;
    while ((isWorking() || this.#calls.releases > 0) && now() < until) await sleep(now() + 10);
    if (this.#isClosed) this.#connections.keepsIdle = this.#calls.waitsForFences = false;
    await this.#connections.closeIdle();
  }

  /**
   * Takes the lease, does the work, and releases the lease. Returns whether the work has run.
   *
   * @param {Holding} holding
   * @param {Run | undefined} run
   * @param {Api.Work} work
   */
  async #hold(holding, run, work) {
    const { wait, keep } = holding.times;
    const until = now() + wait;
    let hasBegun = false;
    /** @type {Promise<void> | undefined} */
    let released;
    const release = () => (released ??= this.#release(holding, hasBegun ? keep : undefined));
    try {
      if (keep !== undefined) await this.#checkKeep(holding, until);
      if (run && !(await this.#calls.persist(holding, until, () => run.isDue()))) return false;
      if (wait > 0) this.#warnOfOwnLease(holding);
      const grant = await this.#waits.acquire(holding, until);
      holding.stop.throwIfSet();
      if (!grant) return false;
      this.#renewer.add(holding, grant.sent);
      if (run && !(await run.start())) return false;
      if (holding.isLost) throw holding.loss;
      hasBegun = true;
      const outer = enclosing.getStore()?.filter(({ state }) => state === 'held') ?? [];
      const begin = () => enclosing.run([...outer, holding], work, new Lease(holding, grant.sql, run, release));
      await (run ? run.perform(begin) : begin());
      return true;
    } finally {
      if (holding.state !== 'wanted' || holding.mayHold) await release();
    }
  }

  /**
   * @param {Holding} holding
   * @param {number} until
   */
  #checkKeep(holding, until) {
    const values = [holding.names[0], holding.owner, interval(holding.times.keep)];
    return this.#calls.persist(holding, until, () => this.#calls.ask(holding, 'checkKeep', values));
  }

  #enclosing() {
    return enclosing.getStore()?.filter((holding) => this.#holdings.has(holding)) ?? [];
  }

  /**
   * No error, because the work need not await the call.
   *
   * @param {Holding} holding
   */
  #warnOfOwnLease({ names }) {
    const own = this.#enclosing().find((outer) => !outer.isOver && outer.names.some((name) => names.includes(name)));
    if (own) this.#log(`the work of ${own.title} waits for its own lease, which is not free before that work ends`);
  }

  /**
   * @param {Holding} holding
   * @param {number | undefined} keep
   */
  async #release(holding, keep) {
    holding.end('released');
    const batch = this.#renewer.remove(holding);
    if (!holding.mayHold) return;
    if (batch) await batch;
    const wasHeld = await this.#calls.release(holding, keep);
    if (!wasHeld && holding.state === 'released') holding.lose('it had ended before the work');
  }
}

exports.Leases = Leases;
exports.parts = parts;
