// Waits for a lease, either by blocking on a connection or by polling, which keeps a place in the same queue.
// Invariant: only the first waiter for each name talks to the server, so that processes take turns.
'use strict';
const { nextMultipleOf, now, sleep } = require('./clock.js');
const { Place } = require('./place.js');
const { Slots } = require('./slots.js');
const { POLL_INTERVAL, SPARE_CHECK_INTERVAL, WAIT_SLACK, interval } = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

const DEFAULT_SLOTS = 4; // This applies unless the option `waits` is set.
const MAX_USAGE = 50; // Additional waiters connect only below this percentage of max_connections.
/** These errors end a wait on a healthy server: a timeout, a serialization failure, or freeConnectionSlot(). */
const INTERRUPTIONS = ['57014', '55P03', '40001'];

/** Each wait runs in its caller's task. A waiter needs a slot to block on a connection, and polls until it has one. */
class Waits {
  #connections;
  #limit;
  #mayGrow;
  /** The number of waiters that may use a connection. */
  #usedSlots = 0;
  /** The number of waiters that are still connecting, which the server does not count yet. */
  #connecting = 0;
  #nextCheck = 0;
  /** @type {Map<string, Slots>} The queues inside this process, by lease names. */
  #queues = new Map();
  /**
   * The waiters that want a slot, oldest first, each with the function that wakes it.
   *
   * @type {Map<Tenure, (() => void) | undefined>}
   */
  #polling = new Map();

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {number} [limit] The number of slots. By default, it grows while the server has spare connections.
   */
  constructor(connections, limit) {
    this.#connections = connections;
    this.#limit = limit ?? DEFAULT_SLOTS;
    this.#mayGrow = limit === undefined;
  }

  /**
   * Waits behind the earlier waiters of this process, and returns a function that leaves the queue.
   *
   * @param {Tenure} tenure
   * @param {number} until
   */
  async joinQueue({ names, stop }, until) {
    const key = names.join('\0');
    const queue = this.#queues.get(key) ?? new Slots(1);
    this.#queues.set(key, queue);
    const isFirst = queue.tryAcquire() || (await queue.wait(until, stop));
    return () => {
      if (isFirst) queue.release();
      if (isFirst && queue.hasFree) this.#queues.delete(key);
    };
  }

  /**
   * Returns whether the lease was granted before the deadline.
   *
   * @param {Tenure} tenure
   * @param {number} until
   * @param {() => Promise<boolean>} attempt
   */
  async wait(tenure, until, attempt) {
    const wantsSlot = !tenure.prefersPolling || !tenure.mayPoll || !this.#mayGrow;
    if (wantsSlot) this.#requestSlot(tenure);
    // The first poll is immediate, because it determines the waiter's place.
    let pollAt = tenure.mayPoll && !tenure.place ? now() : nextPollOf(tenure);
    try {
      while (now() < until) {
        tenure.stop.throwIfSet();
        if (this.#shouldCheckSpare(tenure)) await this.#assignSlotIfSpare(tenure);
        if (wantsSlot && !this.#polling.has(tenure) && !this.#connections.isSharing) {
          if (await this.#waitOnServer(tenure, until, attempt)) return true;
        } else if (await this.#pause(tenure, Math.min(pollAt, until))) {
          if (await poll(tenure, attempt)) return true;
          pollAt = nextPollOf(tenure);
        }
      }
      return false;
    } finally {
      if (wantsSlot && !this.#polling.delete(tenure)) this.#releaseSlot();
    }
  }

  /**
   * Sleeps until the next poll. Returns false if the waiter is woken early, to stop or to look for a slot.
   *
   * @param {Tenure} tenure
   * @param {number} end
   */
  async #pause(tenure, end) {
    if (now() < end)
      await sleep(end, tenure.stop, (wake) => this.#polling.has(tenure) && this.#polling.set(tenure, wake));
    return now() >= end;
  }

  /** @param {Tenure} tenure */
  #requestSlot(tenure) {
    if (this.#usedSlots < this.#limit) this.#usedSlots++;
    else this.#polling.set(tenure, undefined);
  }

  #releaseSlot() {
    this.#usedSlots--;
    const [oldest] = this.#polling.keys();
    if (oldest && this.#usedSlots < this.#limit) this.#assignSlot(oldest);
  }

  /** @param {Tenure} tenure */
  #assignSlot(tenure) {
    if (this.#polling.delete(tenure)) this.#usedSlots++;
  }

  /**
   * Slots beyond the limit are assigned one at a time, starting with the oldest waiter.
   *
   * @param {Tenure} tenure
   */
  #shouldCheckSpare(tenure) {
    const [oldest] = this.#polling.keys();
    if (!this.#mayGrow || tenure !== oldest) return false;
    return this.#connecting === 0 && !this.#connections.isSharing && now() >= this.#nextCheck;
  }

  /** @param {Tenure} tenure */
  async #assignSlotIfSpare(tenure) {
    const hasSpare = await this.#connections.use(tenure, (session, until) => checkSpare(session, until, tenure.stop));
    if (hasSpare) return this.#assignSlot(tenure);
    this.#nextCheck = now() + SPARE_CHECK_INTERVAL;
  }

  /** @param {import('./connections.js').Caller} caller */
  #connect(caller) {
    this.#connecting++;
    return this.#connections.open(caller).finally(() => this.#connecting--);
  }

  /**
   * @param {Tenure} tenure
   * @param {number} until
   * @param {() => Promise<boolean>} attempt
   */
  async #waitOnServer(tenure, until, attempt) {
    const connections = this.#connections;
    const { timeouts, stop } = tenure;
    let session;
    try {
      session = connections.idle.take() ?? (await this.#connect({ timeouts, stop, until: until + WAIT_SLACK }));
    } catch (error) {
      stop.throwIfSet();
      const isGranted = await poll(tenure, attempt); // This throws during an outage.
      connections.noteConnectFailure(error);
      return isGranted;
    }
    const [wakeOldest] = this.#polling.values();
    // The server now counts this session, so the next waiter can check for spare connections immediately.
    if (this.#mayGrow) wakeOldest?.();
    connections.waiting.add(session);
    try {
      const isGranted = await tenure.claim(session, until + WAIT_SLACK, interval(Math.max(until - now(), 0)));
      connections.checkIn(session);
      return isGranted;
    } catch (/** @type {any} */ error) {
      connections.checkIn(session, error);
      if (INTERRUPTIONS.includes(error?.code)) return false;
      throw error;
    } finally {
      connections.waiting.delete(session);
    }
  }
}

/**
 * Makes an attempt that keeps a place, or a plain one if the database or the role does not allow that.
 *
 * @param {Tenure} tenure
 * @param {() => Promise<boolean>} attempt
 */
function poll(tenure, attempt) {
  if (tenure.mayPoll) tenure.place ??= new Place();
  return attempt();
}

/** @param {Tenure} tenure */
const nextPollOf = ({ place }) => place?.nextPoll() ?? nextMultipleOf(POLL_INTERVAL);

/**
 * Returns false behind a pooler, whose limit the server does not know, and if the role cannot read the catalogs.
 *
 * @param {import('./session.js').Session} session
 * @param {number} until
 * @param {import('./clock.js').Stop} stop
 */
async function checkSpare(session, until, stop) {
  try {
    if (!session.isDirect) return false;
    const [[hasSpare]] = await session.query(session.sql.hasSpareSlots, [session.pid, MAX_USAGE], until, stop);
    return hasSpare === 't';
  } catch (/** @type {any} */ error) {
    if (error?.code !== '42501') throw error;
    return false;
  }
}

exports.Waits = Waits;
