// Keeps the idle sessions.
// Invariant: a session that has been idle for longer than the idle timeout is never handed out, even after the process
// has been paused.
'use strict';
const { clearTimeout, setTimeout } = require('#host').timers;

const { now } = require('./clock.js');
const { IDLE_TIMEOUT } = require('./timeouts.js');

/** @import { Session } from './session.js' */

const MAX_OTHER_INSTANCES = 4;

/** @type {Set<IdleSessions>} The instances in this process that may have sessions, oldest first. */
const instances = new Set();

/** Any task may take a session, and returns it through Connections.checkIn(). A timer closes the unused ones. */
class IdleSessions {
  /** @type {Session[]} Ordered by idle time, longest first. */
  #sessions = [];
  /** @type {NodeJS.Timeout | undefined} */
  #timer;
  #address = '';
  /** @type {'never' | 'evicted' | 'exempt'} Whether another instance has closed these sessions in noteConnect(). */
  #eviction = 'never';

  /** Returns the most recently used session, if there is one. */
  take() {
    for (;;) {
      const session = this.#sessions.pop();
      if (!session || (session.isUsable && now() < session.idleSince + IDLE_TIMEOUT)) return session;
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
   * Closes the idle sessions of older Leases objects, because an application that creates one for each request would
   * otherwise fill the server within seconds. An object that had to reconnect after such an eviction is exempt.
   *
   * @param {string} address
   */
  noteConnect(address) {
    this.#address = address;
    if (this.#eviction === 'evicted') this.#eviction = 'exempt';
    const others = [...instances].filter((other) => other !== this && other.#address === address);
    const evictable = others.filter((other) => other.#eviction !== 'exempt');
    for (const other of evictable.slice(0, -MAX_OTHER_INSTANCES)) {
      other.#eviction = 'evicted';
      void other.close();
    }
  }

  #closeUnused() {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    instances.delete(this);
    while (this.#sessions[0]?.idleSince + IDLE_TIMEOUT <= now()) void this.#sessions.shift()?.close();
    if (this.#sessions.length === 0) return;
    this.#timer = setTimeout(() => this.#closeUnused(), this.#sessions[0].idleSince + IDLE_TIMEOUT - now()).unref();
    instances.add(this);
  }
}

exports.IdleSessions = IdleSessions;
