// Opens sessions, and lends a limited number of them to short statements. If a login fails, calls share the open ones.
// Invariant: no idle session is older than an error that shows a change of the server. A renewer that has leases but no
// session gets the next one that comes back.
'use strict';
const { now } = require('./clock.js');
const { NoAnswer, isFull, isRefusal, summary } = require('./errors.js');
const { Idle } = require('./idle.js');
const { Session } = require('./session.js');
const { Slots } = require('./slots.js');

/** @import { Stop } from './clock.js' */
/** @typedef {{connect: number, answer: number}} Limits */
/** @typedef {{times: Limits, mayHold?: boolean, stop?: Stop, until?: number}} Caller */

const LOGIN_TIME = 10_000; // for a call that holds no lease
const SLOW_LOGIN = 'no answer in time to the login: connectionTimeoutMillis of pg sets a longer limit';
const SHORTAGE_TIME = 5000; // from a login that has failed until the next, while the open sessions serve
const ROLE_DROPPED = '42704';
/** The server is a standby, the functions have moved to another schema, or the session's role was dropped. */
const OUTDATED = ['25006', '42883', '3F000', ROLE_DROPPED];

class Connections {
  /** Whether a login has ever succeeded. */
  hasLoggedIn = false;
  /** What the last login has found. */
  hasBatches = true;
  keepsIdle = true;
  /** Whether a new session would have another role than the open ones. */
  hasOldLogin = false;
  /** @type {import('./renewer.js').Renewer | undefined} */
  renewer;
  /** @type {Set<Session>} those that wait in the queue of the server, the newest last */
  waiting = new Set();
  #source;
  #events;
  #slots;
  #slotsOfRuns;
  #idle = new Idle();
  /** The number of calls that have a session, or log in. */
  #active = 0;
  /** Has no slots: calls without a session wait here until another call or a round of renewals ends. */
  #sharers = new Slots(0);
  #shortageEnd = 0;
  #shortageCause = '';

  /**
   * @param {import('./source.js').Source} source
   * @param {number} limit for use()
   * @param {import('./events.js').Events} events
   */
  constructor(source, limit, events) {
    this.#source = source;
    this.#events = events;
    this.#slots = new Slots(limit);
    this.#slotsOfRuns = new Slots(Math.max(limit - 1, 1));
  }

  /** Whether use() would begin at once. */
  get hasFree() {
    return this.#slots.hasFree;
  }

  /** Whether a login has just failed beside sessions that work. */
  get isShort() {
    return now() < this.#shortageEnd;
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
    const { times, stop, until = Infinity } = caller;
    if (!this.#slots.take()) await queue(this.#slots, caller);
    this.#active++;
    try {
      for (let isLast = false, end = 0; ;) {
        /** @type {Session} */
        const session = this.reuse() ?? (await this.#openOrShare(caller));
        const isOlder = session.idleSince > 0 || session.isShared;
        end ||= Math.min(until, now() + times.answer);
        try {
          const result = await action(session, end);
          this.giveBack(session);
          return result;
        } catch (/** @type {any} */ error) {
          this.giveBack(session, error);
          if (error?.code === '40001' && now() < end) continue;
          const isDead = error instanceof NoAnswer || (isOlder && (!isRefusal(error) || error.code === ROLE_DROPPED));
          if (!isDead || isLast || stop?.isSet || now() >= until) throw error;
          isLast = true;
          end = 0;
        }
      }
    } catch (error) {
      if (error instanceof NoAnswer) this.#slots.dismiss();
      throw error;
    } finally {
      this.#active--;
      this.wakeSharers();
      this.#slots.giveBack();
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
    if (!this.#slotsOfRuns.take()) await queue(this.#slotsOfRuns, caller);
    try {
      return await this.use(caller, action);
    } catch (error) {
      if (error instanceof NoAnswer) this.#slotsOfRuns.dismiss();
      throw error;
    } finally {
      this.#slotsOfRuns.giveBack();
    }
  }

  /**
   * @param {Caller} caller
   * @param {boolean} mayEndWait
   * @returns {Promise<Session>}
   */
  async #openOrShare(caller, mayEndWait = true) {
    const preferred = (this.isShort || this.hasOldLogin) && (await this.#share(caller));
    if (preferred) return preferred;
    try {
      return await this.open(caller);
    } catch (error) {
      caller.stop?.throwIfSet();
      const shared = (isRefusal(error) || this.renewer?.hasSession) && (await this.#share(caller));
      if (shared) {
        this.noteShortage(error);
        return shared;
      }
      if (mayEndWait && (await this.makeRoom(error))) return this.#openOrShare(caller, false);
      throw error;
    }
  }

  /**
   * Waits for the session of another call or of the renewer. Returns nothing if none has one, or frees it in time.
   *
   * @param {Caller} caller
   */
  async #share({ times, stop, until = Infinity }) {
    const end = Math.min(until, now() + times.answer);
    for (;;) {
      const session = this.reuse() ?? this.renewer?.lend();
      const mayCome = this.#active > 1 || this.renewer?.hasSession;
      if (session || !mayCome || now() >= end) return session;
      this.#active--;
      await this.#sharers.wait(end, stop);
      this.#active++;
      stop?.throwIfSet();
    }
  }

  wakeSharers() {
    this.#sharers.dismiss();
  }

  /** @param {unknown} error of a login */
  noteShortage(error) {
    const cause = summary(error);
    if (cause !== this.#shortageCause)
      this.#events.logFirst('shortage', `calls share the open connections, because a login has failed: ${cause}`);
    this.#shortageCause = cause;
    this.#shortageEnd = now() + SHORTAGE_TIME;
  }

  /**
   * If the server had no room for a login, closes the session of a wait, which then polls. Returns whether it did.
   *
   * @param {unknown} error of that login
   */
  async makeRoom(error) {
    const session = [...this.waiting].pop();
    if (!session || !isFull(error)) return false;
    this.waiting.delete(session);
    this.noteShortage(error);
    await session.interrupt(error);
    await session.close();
    return true;
  }

  /** Returns an idle session, if there is one. */
  reuse() {
    return this.#idle.take();
  }

  /**
   * A caller that holds a lease soon tries anew. Others give a server time to wake up, also behind a pooler.
   *
   * @param {Caller} caller
   */
  async open({ times, mayHold, stop, until = Infinity }) {
    const session = new Session(this.#source);
    const setting = this.#source.settings.connectionTimeoutMillis;
    const patience = Number(setting ?? (mayHold ? times.connect : LOGIN_TIME)) || Infinity;
    const answer = mayHold ? times.answer : Math.max(LOGIN_TIME, Number(setting ?? 0));
    try {
      await session.connect(Math.min(until, now() + patience), stop, mayHold ? 0 : until);
      this.hasLoggedIn = true;
      this.#idle.noteLogin(session.address);
      await session.findSchema(Math.min(until, now() + answer), stop);
      this.hasBatches = session.sql.hasBatches;
      return session;
    } catch (error) {
      void session.close();
      if (error instanceof NoAnswer && !mayHold && now() < until) throw new NoAnswer(SLOW_LOGIN);
      throw error;
    }
  }

  /**
   * @param {Session} session
   * @param {any} [error] of its last statement
   */
  giveBack(session, error) {
    if (error && (!isRefusal(error) || OUTDATED.includes(error.code))) {
      session.isUsable = false;
      void this.closeIdle();
    }
    if (session.isShared) this.renewer?.takeBack(session);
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
async function queue(slots, { times, mayHold, stop, until = Infinity }) {
  const patientUntil = Math.min(until, now() + times.answer);
  while (!slots.take() && !(await slots.wait(until, stop, mayHold))) {
    stop?.throwIfSet();
    if (now() >= patientUntil) throw new NoAnswer();
  }
}

exports.Connections = Connections;
