// Opens sessions, and lends a limited number of them to short statements. If a login fails, calls share the open ones.
// Invariant: no idle session is older than an error that shows a change of the server. A renewer that has leases but no
// session gets the next one that comes back.
'use strict';
const { now } = require('./clock.js');
const { NoAnswer, isOutOfConnections, isRefusal, summaryOf } = require('./errors.js');
const { IdleSessions } = require('./idle.js');
const { Session } = require('./session.js');
const { Slots } = require('./slots.js');
const { CONNECT_TIMEOUT, SHARING_WINDOW } = require('./timeouts.js');

/** @import { Stop } from './clock.js' */
/** @typedef {{renewalConnect: number, attempt: number}} CallTimeouts */
/** @typedef {{timeouts: CallTimeouts, mayHold?: boolean, stop?: Stop, until?: number}} Caller */

const CONNECT_TIMED_OUT = 'no answer in time to the login: connectionTimeoutMillis of pg sets a longer limit';
const ROLE_DROPPED = '42704';
/** The server is a standby, the functions have moved to another schema, or the session's role was dropped. */
const STALE_SESSION_CODES = ['25006', '42883', '3F000', ROLE_DROPPED];

class Connections {
  /** Whether a login has ever succeeded. */
  hasConnected = false;
  /** What the last login has found. */
  hasBatches = true;
  keepsIdle = true;
  /** Whether a new session would have another role than the open ones. */
  hasOldUser = false;
  /** @type {import('./renewer.js').Renewer | undefined} */
  renewer;
  /** @type {Set<Session>} those that wait in the queue of the server, the newest last */
  waiting = new Set();
  #source;
  #events;
  #slots;
  #runSlots;
  #idle = new IdleSessions();
  /** The number of calls that have a session, or log in. */
  #active = 0;
  /** Has no slots: calls without a session wait here until another call or a round of renewals ends. */
  #sharers = new Slots(0);
  #sharingUntil = 0;
  #lastConnectError = '';

  /**
   * @param {import('./source.js').Source} source
   * @param {number} limit for use()
   * @param {import('./events.js').Events} events
   */
  constructor(source, limit, events) {
    this.#source = source;
    this.#events = events;
    this.#slots = new Slots(limit);
    this.#runSlots = new Slots(Math.max(limit - 1, 1));
  }

  /** Whether use() would begin at once. */
  get hasFree() {
    return this.#slots.hasFree;
  }

  /** Whether a login has just failed beside sessions that work. */
  get isSharing() {
    return now() < this.#sharingUntil;
  }

  /**
   * Lends a session to an action, which must be safe to repeat. It is repeated after a serialization failure. It gets
   * one more try on a new connection if no answer came, or if an older session turns out to have ended.
   * On a session that `isShared`, the action must not wait for a lock.
   *
   * @template T
   * @param {Caller} caller
   * @param {(session: Session, until: number) => Promise<T>} action
   */
  async use(caller, action) {
    const { timeouts, stop, until = Infinity } = caller;
    if (!this.#slots.tryAcquire()) await awaitSlot(this.#slots, caller);
    this.#active++;
    try {
      for (let isLastAttempt = false, end = 0; ;) {
        /** @type {Session} */
        const session = this.takeIdle() ?? (await this.#openOrShare(caller));
        const isReused = session.idleSince > 0 || session.isShared;
        end ||= Math.min(until, now() + timeouts.attempt);
        try {
          const result = await action(session, end);
          this.checkIn(session);
          return result;
        } catch (/** @type {any} */ error) {
          this.checkIn(session, error);
          if (error?.code === '40001' && now() < end) continue;
          const isDead = error instanceof NoAnswer || (isReused && (!isRefusal(error) || error.code === ROLE_DROPPED));
          if (!isDead || isLastAttempt || stop?.isSet || now() >= until) throw error;
          isLastAttempt = true;
          end = 0;
        }
      }
    } catch (error) {
      if (error instanceof NoAnswer) this.#slots.wakeAll();
      throw error;
    } finally {
      this.#active--;
      this.wakeSharers();
      this.#slots.release();
    }
  }

  /**
   * Does the same as use(), but leaves a connection to other calls, because the table of runs can be locked for long.
   *
   * @template T
   * @param {Caller} caller
   * @param {(session: Session, until: number) => Promise<T>} action
   */
  async useForRun(caller, action) {
    if (!this.#runSlots.tryAcquire()) await awaitSlot(this.#runSlots, caller);
    try {
      return await this.use(caller, action);
    } catch (error) {
      if (error instanceof NoAnswer) this.#runSlots.wakeAll();
      throw error;
    } finally {
      this.#runSlots.release();
    }
  }

  /**
   * @param {Caller} caller
   * @param {boolean} mayEndWait
   * @returns {Promise<Session>}
   */
  async #openOrShare(caller, mayEndWait = true) {
    const preferred = (this.isSharing || this.hasOldUser) && (await this.#share(caller));
    if (preferred) return preferred;
    try {
      return await this.open(caller);
    } catch (error) {
      caller.stop?.throwIfSet();
      const shared = (isRefusal(error) || this.renewer?.hasSession) && (await this.#share(caller));
      if (shared) {
        this.noteConnectFailure(error);
        return shared;
      }
      if (mayEndWait && (await this.freeConnectionSlot(error))) return this.#openOrShare(caller, false);
      throw error;
    }
  }

  /**
   * Waits for the session of another call or of the renewer. Returns nothing if none has one, or frees it in time.
   *
   * @param {Caller} caller
   */
  async #share({ timeouts, stop, until = Infinity }) {
    const end = Math.min(until, now() + timeouts.attempt);
    for (;;) {
      const session = this.takeIdle() ?? this.renewer?.checkOut();
      const mayBecomeFree = this.#active > 1 || this.renewer?.hasSession;
      if (session || !mayBecomeFree || now() >= end) return session;
      this.#active--;
      await this.#sharers.wait(end, stop);
      this.#active++;
      stop?.throwIfSet();
    }
  }

  wakeSharers() {
    this.#sharers.wakeAll();
  }

  /** @param {unknown} error of a login */
  noteConnectFailure(error) {
    const cause = summaryOf(error);
    if (cause !== this.#lastConnectError)
      this.#events.logThrottled('shortage', `calls share the open connections, because a login has failed: ${cause}`);
    this.#lastConnectError = cause;
    this.#sharingUntil = now() + SHARING_WINDOW;
  }

  /**
   * If the server had no room for a login, closes the session of a wait, which then polls. Returns whether it did.
   *
   * @param {unknown} error of that login
   */
  async freeConnectionSlot(error) {
    const session = [...this.waiting].pop();
    if (!session || !isOutOfConnections(error)) return false;
    this.waiting.delete(session);
    this.noteConnectFailure(error);
    await session.interrupt(error);
    await session.close();
    return true;
  }

  /** Returns an idle session, if there is one. */
  takeIdle() {
    return this.#idle.take();
  }

  /**
   * A caller that holds a lease soon tries anew. Others give a server time to wake up, also behind a pooler.
   *
   * @param {Caller} caller
   */
  async open({ timeouts, mayHold, stop, until = Infinity }) {
    const session = new Session(this.#source);
    const setting = this.#source.settings.connectionTimeoutMillis;
    const connectTimeout = Number(setting ?? (mayHold ? timeouts.renewalConnect : CONNECT_TIMEOUT)) || Infinity;
    const queryTimeout = mayHold ? timeouts.attempt : Math.max(CONNECT_TIMEOUT, Number(setting ?? 0));
    try {
      await session.connect(Math.min(until, now() + connectTimeout), stop, mayHold ? 0 : until);
      this.hasConnected = true;
      this.#idle.noteConnect(session.address);
      await session.findSchema(Math.min(until, now() + queryTimeout), stop);
      this.hasBatches = session.sql.hasBatches;
      return session;
    } catch (error) {
      void session.close();
      if (error instanceof NoAnswer && !mayHold && now() < until) throw new NoAnswer(CONNECT_TIMED_OUT);
      throw error;
    }
  }

  /**
   * @param {Session} session
   * @param {any} [error] of its last statement
   */
  checkIn(session, error) {
    if (error && (!isRefusal(error) || STALE_SESSION_CODES.includes(error.code))) {
      session.isUsable = false;
      void this.closeIdle();
    }
    if (session.isShared) this.renewer?.checkIn(session);
    else if (session.isUsable && this.renewer?.needsSession) this.renewer.adopt(session);
    else if (session.isUsable && this.keepsIdle) this.#idle.put(session);
    else void session.close();
  }

  closeIdle() {
    return this.#idle.close();
  }
}

/**
 * Waits for a slot. Calls may queue for long while the server answers. But they do not wait for a silent server in turn.
 * A caller that may hold a lease goes first, so that the lease does not expire behind a crowd of tries.
 *
 * @param {Slots} slots
 * @param {Caller} caller
 */
async function awaitSlot(slots, { timeouts, mayHold, stop, until = Infinity }) {
  const giveUpAt = Math.min(until, now() + timeouts.attempt);
  while (!slots.tryAcquire() && !(await slots.wait(until, stop, mayHold))) {
    stop?.throwIfSet();
    if (now() >= giveUpAt) throw new NoAnswer();
  }
}

exports.Connections = Connections;
