// Waits for a lease: in the queue of the server, or by tries while the wait can have no connection.
// Invariant: of the waiters for one name, only the first uses a connection. So processes take turns.
'use strict';
const { now, sleep } = require('./clock.js');
const { Slots } = require('./slots.js');
const { interval } = require('./statements.js');

/** @import { Tenure } from './tenure.js' */

const POLL_TIME = 100;
const SLACK = 5000; // for the answer to a wait, after its end
/** statement_timeout, lock_timeout, an old snapshot or makeRoom() has ended a wait. The server is well. */
const INTERRUPTIONS = ['57014', '55P03', '40001'];

class Waits {
  #connections;
  #free;
  /** @type {Map<string, Slots>} by names */
  #queues = new Map();
  /** @type {Set<Tenure>} the first waiters that have no connection, oldest first */
  #polling = new Set();

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {number} limit
   */
  constructor(connections, limit) {
    this.#connections = connections;
    this.#free = limit;
  }

  /**
   * Waits for the earlier waiters of this process, and returns a function that ends the turn.
   *
   * @param {Tenure} tenure
   * @param {number} until
   */
  async awaitTurn({ names, stop }, until) {
    const key = names.join('\0');
    const queue = this.#queues.get(key) ?? new Slots(1);
    this.#queues.set(key, queue);
    const isFirst = queue.take() || (await queue.wait(until, stop));
    return () => {
      if (isFirst) queue.giveBack();
      if (isFirst && queue.hasFree) this.#queues.delete(key);
    };
  }

  /**
   * Returns whether the lease was granted by that time.
   *
   * @param {Tenure} tenure
   * @param {number} until
   * @param {() => Promise<boolean>} tryAgain
   */
  async wait(tenure, until, tryAgain) {
    if (this.#free > 0) this.#free--;
    else this.#polling.add(tenure);
    try {
      while (now() < until) {
        const isPolling = this.#polling.has(tenure) || this.#connections.isShort;
        // All pauses end at the same moment, so that the tries share a statement.
        if (isPolling) await sleep(Math.min(until, (Math.floor(now() / POLL_TIME) + 1) * POLL_TIME), tenure.stop);
        tenure.stop.throwIfSet();
        if (await (isPolling ? tryAgain() : this.#waitOnServer(tenure, until, tryAgain))) return true;
      }
      return false;
    } finally {
      if (!this.#polling.delete(tenure)) this.#passConnection();
    }
  }

  #passConnection() {
    const [oldest] = this.#polling;
    if (oldest) this.#polling.delete(oldest);
    else this.#free++;
  }

  /**
   * @param {Tenure} tenure
   * @param {number} until
   * @param {() => Promise<boolean>} tryAgain
   */
  async #waitOnServer(tenure, until, tryAgain) {
    const connections = this.#connections;
    const { times, stop } = tenure;
    let session;
    try {
      session = connections.reuse() ?? (await connections.open({ times, stop, until: until + SLACK }));
    } catch (error) {
      stop.throwIfSet();
      const isGranted = await tryAgain(); // throws in an outage
      connections.noteShortage(error);
      return isGranted;
    }
    connections.waiting.add(session);
    try {
      const isGranted = await tenure.claim(session, until + SLACK, interval(Math.max(until - now(), 0)));
      connections.giveBack(session);
      return isGranted;
    } catch (/** @type {any} */ error) {
      connections.giveBack(session, error);
      if (INTERRUPTIONS.includes(error?.code)) return false;
      throw error;
    } finally {
      connections.waiting.delete(session);
    }
  }
}

exports.Waits = Waits;
