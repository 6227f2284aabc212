// Takes a lease: by a try, and then in the queue of the server.
// Invariant: of the waiters for one name, only the first uses a connection. So processes take turns.
'use strict';
const { setImmediate } = require('node:timers/promises');

const { claim } = require('./calls.js');
const { now, sleep } = require('./clock.js');
const { isRefusal } = require('./errors.js');
const { BATCH_SIZE } = require('./renewer.js');
const { Slots } = require('./slots.js');
const { interval } = require('./statements.js');

/** @import { Calls, Grant } from './calls.js' */
/** @import { Holding } from './holding.js' */

const POLL_TIME = 100;
const SLACK = 5000; // for the answer to a wait, after its end
/** statement_timeout or lock_timeout has ended a wait. The server is well. */
const TIMEOUTS = ['57014', '55P03'];

class Waits {
  #connections;
  #calls;
  #free;
  /** @type {Map<string, Slots>} by names */
  #queues = new Map();
  /** @type {Set<Holding>} the first waiters that have no connection, oldest first */
  #polling = new Set();
  /** @type {{holdings: Holding[], grants: Promise<(Grant | undefined)[]>} | undefined} not sent yet */
  #batch;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {Calls} calls
   * @param {number} limit
   */
  constructor(connections, calls, limit) {
    this.#connections = connections;
    this.#calls = calls;
    this.#free = limit;
  }

  /**
   * Returns nothing if the lease was not available by that time.
   *
   * @param {Holding} holding
   * @param {number} until
   */
  acquire(holding, until) {
    const take = () => this.#calls.persist(holding, until, () => this.#take(holding, until));
    return holding.times.wait > 0 ? this.#inTurn(holding, until, take) : take();
  }

  /**
   * @param {Holding} holding
   * @param {number} until
   * @param {() => Promise<Grant | undefined>} take
   */
  async #inTurn({ names, stop }, until, take) {
    const key = names.join('\0');
    const queue = this.#queues.get(key) ?? new Slots(1);
    this.#queues.set(key, queue);
    const isFirst = queue.take() || (await queue.wait(until, stop));
    try {
      stop.throwIfSet();
      return await take(); // if the time is over, one try: an outage must not look like a lease that is held
    } finally {
      if (isFirst) queue.giveBack();
      if (isFirst && queue.hasFree) this.#queues.delete(key);
    }
  }

  /**
   * @param {Holding} holding
   * @param {number} until
   */
  async #take(holding, until) {
    for (;;) {
      let grant = await this.#calls.try(holding);
      if (!grant && holding.mayHold) {
        await this.#calls.release(holding); // some of several names may be left
        holding.changeOwner(); // that release can go on in the background, and must not end the next tenure
      }
      if (!grant && now() < until) grant = await this.#wait(holding, until);
      if (!grant) return undefined;
      if (now() - grant.sent > holding.times.renewal) grant = await this.#calls.confirm(holding);
      if (grant || now() >= until) return grant;
    }
  }

  /**
   * @param {Holding} holding
   * @param {number} until
   */
  async #wait(holding, until) {
    if (this.#free > 0) this.#free--;
    else this.#polling.add(holding);
    try {
      while (now() < until) {
        holding.stop.throwIfSet();
        const grant = await (this.#polling.has(holding)
          ? this.#poll(holding, until)
          : this.#waitOnServer(holding, until));
        if (grant) return grant;
      }
      return undefined;
    } finally {
      if (!this.#polling.delete(holding)) this.#passConnection();
    }
  }

  #passConnection() {
    const [oldest] = this.#polling;
    if (oldest) this.#polling.delete(oldest);
    else this.#free++;
  }

  /**
   * @param {Holding} holding
   * @param {number} until
   */
  async #waitOnServer(holding, until) {
    const { kind, subject, owner, ttl, times, stop } = holding;
    const session = this.#connections.reuse() ?? (await this.#connections.open(times, until + SLACK, stop));
    try {
      const values = [subject, owner, ttl, interval(Math.max(until - now(), 0))];
      const [grant] = await claim(session, [holding], session.sql[kind].acquire, values, until + SLACK, stop);
      this.#connections.giveBack(session);
      return grant;
    } catch (/** @type {any} */ error) {
      this.#connections.giveBack(session, error);
      if (TIMEOUTS.includes(error?.code)) return undefined;
      throw error;
    }
  }

  /**
   * Tries after a pause. All pauses end at the same moment, so that the tries share a statement.
   *
   * @param {Holding} holding
   * @param {number} until
   */
  async #poll(holding, until) {
    await sleep(Math.min(until, (Math.floor(now() / POLL_TIME) + 1) * POLL_TIME), holding.stop);
    holding.stop.throwIfSet();
    if (holding.kind === 'several') return this.#calls.try(holding);
    if (!this.#batch || this.#batch.holdings.length === BATCH_SIZE) this.#batch = this.#newBatch();
    const place = this.#batch.holdings.push(holding) - 1;
    try {
      return (await this.#batch.grants)[place];
    } catch (error) {
      if (isRefusal(error)) return this.#calls.try(holding); // the cause may be another name
      throw error;
    }
  }

  #newBatch() {
    /** @type {Holding[]} */
    const holdings = [];
    const grants = setImmediate().then(() => {
      this.#batch = undefined;
      return this.#calls.tryEach(holdings);
    });
    return { holdings, grants };
  }
}

exports.Waits = Waits;
