// Keeps the sessions that no call uses.
// Invariant: no session is handed out that has been idle for longer than IDLE_TIME, also after a pause of the process.
'use strict';
const { clearTimeout, setTimeout } = require('#host').timers;

const { now } = require('./clock.js');

/** @import { Session } from './session.js' */

const IDLE_TIME = 10_000; // as in pg.Pool
const MOST_IDLERS = 4;

/** @type {Set<Idle>} all of this process that may have sessions, the oldest first */
const idlers = new Set();

class Idle {
  /** @type {Session[]} the longest idle first */
  #sessions = [];
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #address = '';
  #logins = 0;
  #loginsAtEviction = Infinity;

  /** Returns the session that was used last, if there is one. */
  take() {
    for (;;) {
      const session = this.#sessions.pop();
      if (!session || (session.isUsable && now() < session.idleSince + IDLE_TIME)) return session;
      void session.close();
    }
  }

  /** @param {Session} session */
  put(session) {
    session.idleSince = now();
    this.#sessions.push(session);
    if (!this.#timer) this.#closeUnused();
  }

  async close() {
    const sessions = this.#sessions.splice(0);
    this.#closeUnused();
    await Promise.all(sessions.map((session) => session.close()));
  }

  /**
   * An application that makes a Leases object for each request would fill the server within seconds. So only a few
   * objects keep their idle sessions, and those that were needed again after an eviction.
   *
   * @param {string} address
   */
  noteLogin(address) {
    this.#address = address;
    this.#logins++;
    const others = [...idlers].filter(
      (other) => other !== this && other.#address === address && other.#logins <= other.#loginsAtEviction,
    );
    for (const other of others.slice(0, -MOST_IDLERS)) {
      other.#loginsAtEviction = other.#logins;
      void other.close();
    }
  }

  #closeUnused() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    idlers.delete(this);
    while (this.#sessions[0]?.idleSince + IDLE_TIME <= now()) void this.#sessions.shift()?.close();
    if (this.#sessions.length === 0) return;
    this.#timer = setTimeout(() => this.#closeUnused(), this.#sessions[0].idleSince + IDLE_TIME - now()).unref();
    idlers.add(this);
  }
}

exports.Idle = Idle;
