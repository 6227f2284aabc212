// Opens sessions, and keeps the idle ones for the calls, the waits and the renewer.
// Invariant: no idle session is older than an error that shows a change of the server.
'use strict';
const { clearTimeout, setTimeout } = require('node:timers');

const { now } = require('./clock.js');
const { isRefusal } = require('./errors.js');
const { Session } = require('./session.js');

const IDLE_TIME = 60_000;
/** The server is a standby, or the functions have moved to another schema. */
const OUTDATED = ['25006', '42883', '3F000'];

class Connections {
  hasConnected = false; // at least once
  keepsIdle = true;
  #source;
  /** @type {Session[]} the longest idle first */
  #idle = [];
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /** @param {import('./source.js').Source} source */
  constructor(source) {
    this.#source = source;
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
   * @param {{connect: number, answer: number}} times
   * @param {number} until
   * @param {import('./clock.js').Stop} [stop]
   */
  async open(times, until = Infinity, stop = undefined) {
    const session = new Session(this.#source);
    const patience = Number(this.#source.settings.connectionTimeoutMillis ?? times.connect) || Infinity;
    try {
      await session.connect(Math.min(until, now() + patience), stop);
      this.hasConnected = true;
      await session.findSchema(Math.min(until, now() + times.answer), stop);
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
    clearTimeout(this.#timer);
    this.#timer = undefined;
    await Promise.all(this.#idle.splice(0).map((session) => session.close()));
  }

  #closeUnused() {
    this.#timer = undefined;
    while (this.#idle.length > 1 && !this.#timer) {
      const left = this.#idle[0].idleSince + IDLE_TIME - now();
      if (left > 0) this.#timer = setTimeout(() => this.#closeUnused(), left).unref();
      else void this.#idle.shift()?.close();
    }
  }
}

exports.Connections = Connections;
