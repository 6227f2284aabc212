// Opens sessions, keeps the idle ones, and lends a limited number of them to short statements.
// Invariant: no idle session is older than an error that shows a change of the server.
'use strict';
const { clearTimeout, setTimeout } = require('#host').timers;

const { now } = require('./clock.js');
const { NoAnswer, isRefusal } = require('./errors.js');
const { Session } = require('./session.js');
const { Slots } = require('./slots.js');

/** @import { Stop } from './clock.js' */
/** @typedef {{connect: number, answer: number}} Limits */

const IDLE_TIME = 10_000; // as in pg.Pool
const MOST_IDLERS = 4;
/** The server is a standby, or the functions have moved to another schema. */
const OUTDATED = ['25006', '42883', '3F000'];

/** @type {Set<Connections>} all of this process that may have idle sessions, the oldest first */
const idlers = new Set();

class Connections {
  /** The address of the last login, if there was one. */
  address = '';
  /** What the last login has found. */
  hasBatches = true;
  keepsIdle = true;
  #source;
  #slots;
  /** The number of calls that have a session, or log in. */
  #active = 0;
  /** Has no slots: calls that a full server has refused wait here until another call ends. */
  #refused = new Slots(0);
  /** @type {Session[]} the longest idle first */
  #idle = [];
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #logins = 0;
  #loginsAtEviction = Infinity;

  /**
   * @param {import('./source.js').Source} source
   * @param {number} limit for use()
   */
  constructor(source, limit) {
    this.#source = source;
    this.#slots = new Slots(limit);
  }

  /** Whether use() would begin at once. */
  get hasFree() {
    return this.#slots.hasFree;
  }

  /**
   * Lends a session to an action, which must be safe to repeat. It is repeated after a serialization failure. It gets
   * one more try on a new connection if no answer came, or if an idle session turns out to have ended.
   *
   * @template T
   * @param {{times: Limits, mayHold?: boolean, stop?: Stop, until?: number}} caller
   * @param {(session: Session, until: number) => Promise<T>} action
   */
  async use({ times, mayHold, stop, until = Infinity }, action) {
    if (!this.#slots.take()) await this.#queue(times, until, stop, mayHold);
    this.#active++;
    try {
      for (let isLast = false, end = 0; ;) {
        /** @type {Session | undefined} */
        const idle = this.reuse();
        const session = idle ?? (await this.#openOrShare(times, until, stop));
        end ||= Math.min(until, now() + times.answer);
        try {
          const result = await action(session, end);
          this.giveBack(session);
          return result;
        } catch (/** @type {any} */ error) {
          this.giveBack(session, error);
          if (error?.code === '40001' && now() < end) continue;
          const isDead = error instanceof NoAnswer || (idle && !isRefusal(error));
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
      this.#refused.dismiss();
      this.#slots.giveBack();
    }
  }

  /**
   * If the server has no room for a further session, waits for that of another call.
   *
   * @param {Limits} times
   * @param {number} until
   * @param {Stop} [stop]
   */
  async #openOrShare(times, until, stop) {
    try {
      return await this.open(times, until, stop);
    } catch (/** @type {any} */ error) {
      if (error?.code !== '53300') throw error;
      const end = Math.min(until, now() + times.answer);
      for (;;) {
        const session = this.reuse();
        if (session) return session;
        if (this.#active === 1 || now() >= end) throw error;
        this.#active--;
        await this.#refused.wait(end, stop);
        this.#active++;
        stop?.throwIfSet();
      }
    }
  }

  /**
   * Calls may queue for long while the server answers. But they do not wait for a silent server in turn.
   *
   * @param {Limits} times
   * @param {number} until
   * @param {Stop} [stop]
   * @param {boolean} [isUrgent] a lease that is held must not expire behind a crowd of tries
   */
  async #queue(times, until, stop, isUrgent) {
    const patientUntil = Math.min(until, now() + times.answer);
    while (!this.#slots.take() && !(await this.#slots.wait(until, stop, isUrgent))) {
      stop?.throwIfSet();
      if (now() >= patientUntil) throw new NoAnswer();
    }
  }

  /** Returns an idle session, if there is one. */
  reuse() {
    for (;;) {
      const session = this.#idle.pop();
      if (!session || session.isUsable) return session;
      void session.close();
    }
  }

  /**
   * @param {Limits} times
   * @param {number} until
   * @param {Stop} [stop]
   */
  async open(times, until = Infinity, stop = undefined) {
    const session = new Session(this.#source);
    const patience = Number(this.#source.settings.connectionTimeoutMillis ?? times.connect) || Infinity;
    try {
      await session.connect(Math.min(until, now() + patience), stop);
      this.address = session.address;
      this.#logins++;
      this.#evictIdlers();
      await session.findSchema(Math.min(until, now() + times.answer), stop);
      this.hasBatches = session.sql.hasBatches;
      return session;
    } catch (error) {
      void session.close();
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
    if (!session.isUsable || !this.keepsIdle) return void session.close();
    session.idleSince = now();
    this.#idle.push(session);
    if (!this.#timer) this.#closeUnused();
  }

  async closeIdle() {
    const sessions = this.#idle.splice(0);
    this.#closeUnused();
    await Promise.all(sessions.map((session) => session.close()));
  }

  #closeUnused() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    idlers.delete(this);
    while (this.#idle[0]?.idleSince + IDLE_TIME <= now()) void this.#idle.shift()?.close();
    if (this.#idle.length === 0) return;
    this.#timer = setTimeout(() => this.#closeUnused(), this.#idle[0].idleSince + IDLE_TIME - now()).unref();
    idlers.add(this);
  }

  /**
   * An application that makes a Leases object for each request would fill the server within seconds. So only a few
   * objects keep their idle sessions, and those that were needed again after an eviction.
   */
  #evictIdlers() {
    const others = [...idlers].filter(
      (other) => other !== this && other.address === this.address && other.#logins <= other.#loginsAtEviction,
    );
    for (const other of others.slice(0, -MOST_IDLERS)) {
      other.#loginsAtEviction = other.#logins;
      void other.closeIdle();
    }
  }
}

exports.Connections = Connections;
