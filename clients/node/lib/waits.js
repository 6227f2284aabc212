// Waits for a lease, either in the server's queue or, without a connection, by polling.
// Invariant: only the first waiter for each name uses a connection, so that processes take turns.
'use strict';
const { now, sleep } = require('./clock.js');
const { Slots } = require('./slots.js');
const { POLL_INTERVAL, SPARE_CHECK_INTERVAL, WAIT_SLACK, interval } = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

const DEFAULT_SLOTS = 4; // This applies unless the option `waits` is set.
const MAX_USAGE = 50; // Additional waiters connect only below this percentage of max_connections.
/** These errors end a wait on a healthy server: a timeout, a serialization failure, or freeConnectionSlot(). */
const INTERRUPTIONS = ['57014', '55P03', '40001'];
const POLLING_WARNING =
  "some waiters poll instead of joining the server's queue, to save connections: " +
  'raise the option "waits" to let more of them queue';

/** Each wait runs in its caller's task. A waiter needs a slot to use a connection, and polls until it has one. */
class Waits {
  #connections;
  #limit;
  #mayGrow;
  /** The number of waiters that may use a connection. */
  #usedSlots = 0;
  /** The number of waiters that are still connecting, which the server does not count yet. */
  #connecting = 0;
  #nextCheck = 0;
  #hasWarned = false;
  /** @type {Map<string, Slots>} The queues inside this process, by lease names. */
  #queues = new Map();
  /**
   * The waiters that have no slot, oldest first, each with the function that wakes it.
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
    if (this.#usedSlots < this.#limit) this.#usedSlots++;
    else this.#polling.set(tenure, undefined);
    const began = now();
    try {
      while (now() < until) {
        tenure.stop.throwIfSet();
        if (this.#shouldCheckSpare(tenure)) await this.#assignSlotIfSpare(tenure);
        if (!this.#polling.has(tenure) && !this.#connections.isSharing) {
          if (await this.#waitOnServer(tenure, until, attempt)) return true;
          continue;
        }
        await this.#pause(tenure, until);
        if (now() < until && this.#shouldCheckSpare(tenure)) continue;
        if (await attempt()) return true;
        if (now() > began + SPARE_CHECK_INTERVAL && this.#polling.has(tenure)) this.#warnOfPolling(tenure);
      }
      return false;
    } finally {
      if (!this.#polling.delete(tenure)) this.#releaseSlot();
    }
  }

  /**
   * Sleeps until the next poll. All waiters wake at the same moment, so that their attempts share a batch.
   *
   * @param {Tenure} tenure
   * @param {number} until
   */
  #pause(tenure, until) {
    const end = Math.min(until, (Math.floor(now() / POLL_INTERVAL) + 1) * POLL_INTERVAL);
    return sleep(end, tenure.stop, (wake) => this.#polling.has(tenure) && this.#polling.set(tenure, wake));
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
    this.#warnOfPolling(tenure);
  }

  /** @param {Tenure} tenure */
  #warnOfPolling(tenure) {
    if (this.#hasWarned || !this.#mayGrow) return;
    this.#hasWarned = true;
    tenure.events.logThrottled('polled', POLLING_WARNING);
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
      const isGranted = await attempt(); // This throws during an outage.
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
