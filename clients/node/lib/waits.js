// Waits for a lease: in the queue of the server, or by tries while the wait can have no connection.
// Invariant: of the waiters for one name, only the first uses a connection. So processes take turns.
'use strict';
const { now, sleep } = require('./clock.js');
const { Slots } = require('./slots.js');
const { HAS_ROOM, interval } = require('./statements.js');

/** @import { Tenure } from './tenure.js' */

const LEAST_SEATS = 4; // without the option waits
const POLL_TIME = 100;
const LOOK_TIME = 1000; // until the server is asked again whether it has room
const SLACK = 5000; // for the answer to a wait, after its end
/** statement_timeout, lock_timeout, an old snapshot or makeRoom() has ended a wait. The server is well. */
const INTERRUPTIONS = ['57014', '55P03', '40001'];
const POLLED =
  "some awaited names are polled to save connections, and have no place in the server's queue: " +
  'the option waits sets how many names get a connection';

class Waits {
  #connections;
  #limit;
  #mayGrow;
  /** The number of waiters that may use a connection. */
  #seated = 0;
  /** The number of those that log in, and that the server does not count yet. */
  #loggingIn = 0;
  #nextLook = 0;
  #hasLogged = false;
  /** @type {Map<string, Slots>} by names */
  #queues = new Map();
  /** @type {Map<Tenure, (() => void) | undefined>} the first waiters without a seat, oldest first, and what wakes them */
  #polling = new Map();

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {number} [limit] without it, the server's room decides
   */
  constructor(connections, limit) {
    this.#connections = connections;
    this.#limit = limit ?? LEAST_SEATS;
    this.#mayGrow = limit === undefined;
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
    if (this.#seated < this.#limit) this.#seated++;
    else this.#polling.set(tenure, undefined);
    const began = now();
    try {
      while (now() < until) {
        tenure.stop.throwIfSet();
        if (this.#shouldLook(tenure)) await this.#seatIfRoom(tenure);
        if (!this.#polling.has(tenure) && !this.#connections.isShort) {
          if (await this.#waitOnServer(tenure, until, tryAgain)) return true;
          continue;
        }
        await this.#pause(tenure, until);
        if (now() < until && this.#shouldLook(tenure)) continue;
        if (await tryAgain()) return true;
        if (now() > began + LOOK_TIME && this.#polling.has(tenure)) this.#logPolls(tenure);
      }
      return false;
    } finally {
      if (!this.#polling.delete(tenure)) this.#leaveSeat();
    }
  }

  /**
   * All pauses end at the same moment, so that the tries share a statement.
   *
   * @param {Tenure} tenure
   * @param {number} until
   */
  #pause(tenure, until) {
    const end = Math.min(until, (Math.floor(now() / POLL_TIME) + 1) * POLL_TIME);
    return sleep(end, tenure.stop, (wake) => this.#polling.has(tenure) && this.#polling.set(tenure, wake));
  }

  #leaveSeat() {
    this.#seated--;
    const [oldest] = this.#polling.keys();
    if (oldest && this.#seated < this.#limit) this.#seat(oldest);
  }

  /** @param {Tenure} tenure */
  #seat(tenure) {
    if (this.#polling.delete(tenure)) this.#seated++;
  }

  /**
   * Seats beyond the limit are given one at a time, the oldest waiter first.
   *
   * @param {Tenure} tenure
   */
  #shouldLook(tenure) {
    const [oldest] = this.#polling.keys();
    if (!this.#mayGrow || tenure !== oldest) return false;
    return this.#loggingIn === 0 && !this.#connections.isShort && now() >= this.#nextLook;
  }

  /** @param {Tenure} tenure */
  async #seatIfRoom(tenure) {
    const hasRoom = await this.#connections.use(tenure, (session, until) => askForRoom(session, until, tenure.stop));
    if (hasRoom) return this.#seat(tenure);
    this.#nextLook = now() + LOOK_TIME;
    this.#logPolls(tenure);
  }

  /** @param {Tenure} tenure */
  #logPolls(tenure) {
    if (this.#hasLogged || !this.#mayGrow) return;
    this.#hasLogged = true;
    tenure.events.logFirst('polled', POLLED);
  }

  /** @param {import('./connections.js').Caller} caller */
  async #logIn(caller) {
    this.#loggingIn++;
    try {
      return await this.#connections.open(caller);
    } finally {
      this.#loggingIn--;
    }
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
      session = connections.reuse() ?? (await this.#logIn({ times, stop, until: until + SLACK }));
    } catch (error) {
      stop.throwIfSet();
      const isGranted = await tryAgain(); // throws in an outage
      connections.noteShortage(error);
      return isGranted;
    }
    const [wakeOldest] = this.#polling.values();
    if (this.#mayGrow) wakeOldest?.(); // the server now counts this session, so the next seat need not await a poll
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

/**
 * Returns false behind a pooler, whose limit the server does not know, and if the role may not read the catalogs.
 *
 * @param {import('./session.js').Session} session
 * @param {number} until
 * @param {import('./clock.js').Stop} stop
 */
async function askForRoom(session, until, stop) {
  try {
    return session.isDirect && (await session.ask(HAS_ROOM, [], until, stop)).length > 0;
  } catch (/** @type {any} */ error) {
    if (error?.code !== '42501') throw error;
    return false;
  }
}

exports.Waits = Waits;
