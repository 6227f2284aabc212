// Renews leases over one connection, in batches. Between two rounds, it lends that connection to calls that have none.
// Invariant: no lease waits for the row of another. A lease is renewed until its work ends or the server refuses all its
// names, also after a loss: other owners do not start beside work that stops slowly.
'use strict';
const { Alarm, now, settles } = require('./clock.js');
const { inBackground } = require('./context.js');
const { NoAnswer, Outage, summary } = require('./errors.js');
const { columnsOf } = require('./tenure.js');

/** @import { Tenure } from './tenure.js' */
/** @import { Session } from './session.js' */
/** @typedef {{tenure: Tenure, dueAt: number, isLocked: boolean, batch?: Promise<unknown>}} Entry */

const BATCH_SIZE = 250;
const EARLY = 1 / 12; // of its ttl, to join the batch of another lease
const PAUSE = 200; // after a locked row or an error
const ROUND_TIME = 100; // then more urgent leases may be due
const BATCH_TIME = 100; // that a release waits
const LAST_BATCH_TIME = 1000; // for an answer that no lease needs, and that keeps the process alive
const FALLBACK_TIME = 60_000;

class Renewer {
  #connections;
  #outage;
  /** @type {Map<Tenure, Entry>} */
  #entries = new Map();
  /** @type {Session | undefined} */
  #session;
  #alarm = new Alarm((delay) => {
    if (this.#isBusy) this.#session?.hurry(now() + this.#patience);
    else void this.#renewDue(delay);
  });
  /** During a round of renewals, or a loan of the session. */
  #isBusy = false;
  #singlyUntil = 0;
  /** Twice the time that the last renewal has taken, or has waited in vain. */
  #slowness = 0;
  #askedAt = 0;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {import('./events.js').Events} events
   */
  constructor(connections, events) {
    this.#connections = connections;
    this.#outage = new Outage(events, PAUSE);
    connections.renewer = this;
  }

  get hasSession() {
    return this.#session?.isUsable === true;
  }

  get needsSession() {
    return this.#entries.size > 0 && !this.hasSession && !this.#isBusy;
  }

  /** @param {Session} session that is free while `needsSession` is true */
  adopt(session) {
    void this.#session?.close();
    this.#session = session;
  }

  /** Returns the session if it is free. No lease is renewed until takeBack(). */
  lend() {
    if (this.#isBusy || !this.#session?.isUsable) return undefined;
    this.#isBusy = true;
    this.#session.isShared = true;
    return this.#session;
  }

  /** @param {Session} session from lend() */
  takeBack(session) {
    session.isShared = false;
    if (!session.isUsable) this.#giveBack();
    void inBackground(() => this.#renewDue(0));
  }

  /** @param {Tenure} tenure that was just granted */
  add(tenure) {
    const { sent } = tenure;
    tenure.state = 'held';
    tenure.countFrom(sent);
    this.#entries.set(tenure, { tenure, dueAt: sent + tenure.times.renewal, isLocked: false });
    if (this.#isBusy) return this.#session?.hurry(now() + Math.max(tenure.times.silence, this.#slowness));
    this.#session ??= this.#connections.reuse(); // that of the grant: the server may have no other left
    this.#alarm.set(Math.min(this.#alarm.at, sent + tenure.times.ttl * EARLY));
  }

  /**
   * Returns a promise if a batch has locked the row at this moment.
   *
   * @param {Tenure} tenure
   */
  remove(tenure) {
    const batch = this.#entries.get(tenure)?.batch;
    this.#entries.delete(tenure);
    if (this.#entries.size === 0) this.#rest();
    return batch && settles(batch, now() + BATCH_TIME);
  }

  #rest() {
    if (this.#session?.isShared) return;
    if (this.#isBusy) return this.#session?.hurry(now() + LAST_BATCH_TIME);
    this.#alarm.clear();
    this.#outage.end();
    this.#slowness = 0;
    this.#giveBack();
  }

  /** @param {unknown} [error] */
  #giveBack(error) {
    if (this.#session) this.#connections.giveBack(this.#session, error);
    this.#session = undefined;
  }

  /** How long to wait for an answer: what the shortest lease allows, or more for a server that is slow. */
  get #patience() {
    const longest = -this.#least(({ tenure }) => -tenure.expiry) - now();
    return Math.max(
      this.#least(({ tenure }) => tenure.times.silence),
      Math.min(this.#slowness, longest),
    );
  }

  /** @param {(entry: Entry) => number} valueOf */
  #least(valueOf) {
    let least = Infinity;
    for (const entry of this.#entries.values()) least = Math.min(least, valueOf(entry));
    return least;
  }

  /** @param {number} delay for which the event loop was blocked. It may be again, so leases are due that much earlier. */
  async #renewDue(delay) {
    this.#isBusy = true;
    let next;
    try {
      for (let due = this.#due(delay); due.length > 0; due = this.#due(delay)) {
        const began = now();
        await this.#renewRound(due);
        this.#outage.end();
        delay = Math.min(delay, now() - began);
      }
      const time = now();
      next = this.#least(({ tenure, dueAt }) => Math.min(dueAt, time + tenure.times.ttl * EARLY));
    } catch (error) {
      next = this.#retryAt(error);
    }
    this.#isBusy = false;
    if (this.#entries.size > 0) this.#alarm.set(next);
    else this.#rest();
    this.#connections.wakeSharers();
  }

  /**
   * Returns the leases to renew now, the most urgent first.
   *
   * @param {number} delay
   */
  #due(delay) {
    const time = now() + delay;
    if (this.#least(({ dueAt }) => dueAt) > time) return [];
    return [...this.#entries.values()]
      .filter(({ tenure, dueAt, isLocked }) => dueAt <= time + (isLocked ? 0 : tenure.times.ttl * EARLY))
      .sort((a, b) => rank(a) - rank(b) || urgency(a) - urgency(b));
  }

  /** @param {Entry[]} due */
  async #renewRound(due) {
    if (!this.#session?.isUsable) this.#giveBack();
    const session = (this.#session ??= this.#connections.reuse() ?? (await this.#connect()));
    const patience = this.#patience;
    const end = now() + ROUND_TIME;
    do {
      const sent = (this.#askedAt = now());
      const isSingly = !session.sql.hasNowait || sent < this.#singlyUntil;
      const entries = due.splice(0, isSingly ? 1 : BATCH_SIZE).filter(({ tenure }) => this.#entries.has(tenure));
      if (entries.length === 0) continue;
      const batch = this.#ask(session, entries, isSingly, sent + patience);
      for (const entry of entries) entry.batch = batch;
      const answers = await batch;
      this.#slowness = 2 * (now() - sent);
      for (const entry of entries)
        this.#record(entry, answers.splice(0, entry.tenure.names.length), sent, session.role);
    } while (due.length > 0 && now() < end);
  }

  async #connect() {
    this.#askedAt = now();
    const answer = this.#patience;
    const connect = this.#least(({ tenure }) => tenure.times.connect);
    const limit = Math.max(connect, Math.min(answer, this.#slowness));
    try {
      return await this.#connections.open({
        times: { connect: limit, answer: Math.min(limit, answer) },
        mayHold: true,
      });
    } catch (error) {
      await this.#connections.makeRoom(error); // for the next try
      throw error;
    }
  }

  /**
   * Returns 't', 'f' or null for each name.
   *
   * @param {Session} session
   * @param {Entry[]} entries
   * @param {boolean} isSingly
   * @param {number} until
   * @returns {Promise<(string | null)[]>}
   */
  async #ask(session, entries, isSingly, until) {
    const columns = columnsOf(entries.map(({ tenure }) => tenure));
    try {
      return (await session.ask(isSingly ? session.sql.renewNowait : session.sql.renewEach, columns, until)).flat();
    } catch (/** @type {any} */ error) {
      if (error.code === '40001' && now() < until) return this.#ask(session, entries, isSingly, until);
      if (isSingly && /^(55P03|22)/.test(error.code)) return columns[0].map(() => null);
      // Behind a pooler, a server session can still have the library of version 1.1.
      if (['42883', '42501'].includes(error.code)) this.#singlyUntil = now() + FALLBACK_TIME;
      throw error;
    }
  }

  /**
   * @param {Entry} entry
   * @param {(string | null)[]} answers
   * @param {number} sent
   * @param {string} role
   */
  #record(entry, answers, sent, role) {
    const { tenure } = entry;
    entry.batch = undefined;
    if (!this.#entries.has(tenure)) return;
    entry.isLocked = answers.includes(null);
    entry.dueAt = entry.isLocked ? now() + PAUSE : sent + tenure.times.renewal;
    // During a hand-over, only the answer to that call tells whether this is a loss.
    if (answers.includes('f') && !tenure.isHandingOver) tenure.loseAs('it has expired or was broken', role);
    if (entry.isLocked) tenure.trouble = 'its row is locked, or the server refuses its ttl';
    else if (answers.includes('t')) {
      tenure.countFrom(sent);
      if (!tenure.loss) tenure.events.emit('renewal', tenure, sent);
    } else {
      tenure.mayHold = false;
      this.#entries.delete(tenure);
    }
  }

  /** @param {unknown} error */
  #retryAt(error) {
    if (error instanceof NoAnswer) this.#slowness = 2 * (now() - this.#askedAt);
    this.#giveBack(error);
    const tenures = [...this.#entries.keys()];
    if (tenures.length === 0) return Infinity;
    const trouble = summary(error);
    for (const tenure of tenures) tenure.trouble = trouble;
    const title = tenures.length === 1 ? tenures[0].title : `${tenures.length} leases`;
    const limit = this.#least(({ tenure }) => tenure.deadline);
    return this.#outage.retryAt('renew', title, error, limit);
  }
}

/**
 * Returns the middle of the time that a renewal has. So a short ttl goes first, but a stream of them cannot keep a long
 * one waiting until its deadline. Locked rows take turns instead.
 *
 * @param {Entry} entry
 */
const urgency = ({ tenure, dueAt, isLocked }) => (isLocked ? dueAt : (dueAt + tenure.deadline) / 2);

/**
 * A lease that is lost, or whose row is locked, must not take the time of the others.
 *
 * @param {Entry} entry
 */
const rank = ({ tenure, isLocked }) => (isLocked ? 2 : Number(tenure.loss !== undefined));

exports.Renewer = Renewer;
