// Renews all leases of a Leases object over one connection, in batches.
// Invariant: no lease waits for the row of another. A lease is renewed until its work ends or the server refuses all its
// names, also after a loss: other owners do not start beside work that stops slowly.
'use strict';
const { Alarm, now, settles } = require('./clock.js');
const { Outage, summary } = require('./errors.js');
const { columnsOf } = require('./holding.js');

/** @import { Holding } from './holding.js' */
/** @import { Session } from './session.js' */
/** @typedef {{holding: Holding, dueAt: number, isLocked: boolean, batch?: Promise<unknown>}} Entry */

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
  /** @type {Map<Holding, Entry>} */
  #entries = new Map();
  /** @type {Session | undefined} */
  #session;
  #alarm = new Alarm((delay) => void this.#renewDue(delay));
  #isBusy = false;
  #singlyUntil = 0;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {(line: string) => void} log
   */
  constructor(connections, log) {
    this.#connections = connections;
    this.#outage = new Outage(log, PAUSE);
  }

  /**
   * @param {Holding} holding
   * @param {number} sent when its grant was asked for
   */
  add(holding, sent) {
    holding.state = 'held';
    holding.countFrom(sent);
    this.#entries.set(holding, { holding, dueAt: sent + holding.times.renewal, isLocked: false });
    if (this.#isBusy) return this.#session?.hurry(now() + holding.times.silence);
    this.#session ??= this.#connections.reuse(); // that of the grant: the server may have no other left
    this.#alarm.set(Math.min(this.#alarm.at, sent + holding.times.ttl * EARLY));
  }

  /**
   * Returns a promise if a batch has locked the row at this moment.
   *
   * @param {Holding} holding
   */
  remove(holding) {
    const batch = this.#entries.get(holding)?.batch;
    this.#entries.delete(holding);
    if (this.#entries.size === 0) this.#rest();
    return batch && settles(batch, now() + BATCH_TIME);
  }

  #rest() {
    if (this.#isBusy) return this.#session?.hurry(now() + LAST_BATCH_TIME);
    this.#alarm.clear();
    this.#outage.end();
    this.#giveBack();
  }

  /** @param {unknown} [error] */
  #giveBack(error) {
    if (this.#session) this.#connections.giveBack(this.#session, error);
    this.#session = undefined;
  }

  get #silence() {
    return this.#least(({ holding }) => holding.times.silence);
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
      next = this.#least(({ holding, dueAt }) => Math.min(dueAt, time + holding.times.ttl * EARLY));
    } catch (error) {
      next = this.#retryAt(error);
    }
    this.#isBusy = false;
    if (this.#entries.size > 0) this.#alarm.set(next);
    else this.#rest();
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
      .filter(({ holding, dueAt, isLocked }) => dueAt <= time + (isLocked ? 0 : holding.times.ttl * EARLY))
      .sort((a, b) => Number(a.isLocked) - Number(b.isLocked) || urgency(a) - urgency(b));
  }

  /** @param {Entry[]} due */
  async #renewRound(due) {
    const connect = this.#least(({ holding }) => holding.times.connect);
    if (!this.#session?.isUsable) this.#giveBack();
    const session = (this.#session ??=
      this.#connections.reuse() ??
      (await this.#connections.open({ connect, answer: Math.min(connect, this.#silence) })));
    const silence = this.#silence;
    const end = now() + ROUND_TIME;
    do {
      const sent = now();
      const isSingly = !session.sql.isCurrent || sent < this.#singlyUntil;
      const entries = due.splice(0, isSingly ? 1 : BATCH_SIZE).filter(({ holding }) => this.#entries.has(holding));
      if (entries.length === 0) continue;
      const batch = this.#ask(session, entries, isSingly, sent + silence);
      for (const entry of entries) entry.batch = batch;
      const answers = await batch;
      for (const entry of entries) this.#record(entry, answers.splice(0, entry.holding.names.length), sent);
    } while (due.length > 0 && now() < end);
  }

  /**
   * Returns 't', 'f' or null for each name.
   *
   * @param {Session} session
   * @param {Entry[]} entries
   * @param {boolean} isSingly
   * @param {number} until
   */
  async #ask(session, entries, isSingly, until) {
    const columns = columnsOf(entries.map(({ holding }) => holding));
    try {
      return (await session.ask(isSingly ? session.sql.renewNowait : session.sql.renewEach, columns, until)).flat();
    } catch (/** @type {any} */ error) {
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
   */
  #record(entry, answers, sent) {
    const { holding } = entry;
    entry.batch = undefined;
    if (!this.#entries.has(holding)) return;
    entry.isLocked = answers.includes(null);
    entry.dueAt = entry.isLocked ? now() + PAUSE : sent + holding.times.renewal;
    // During a hand-over, only the answer to that call tells whether this is a loss.
    if (answers.includes('f') && !holding.isHandingOver) holding.lose('it has expired or was broken');
    if (entry.isLocked) holding.trouble = 'its row is locked, or the server refuses its ttl';
    else if (answers.includes('t')) holding.countFrom(sent);
    else {
      holding.mayHold = false;
      this.#entries.delete(holding);
    }
  }

  /** @param {unknown} error */
  #retryAt(error) {
    this.#giveBack(error);
    const holdings = [...this.#entries.keys()];
    if (holdings.length === 0) return Infinity;
    const trouble = summary(error);
    for (const holding of holdings) holding.trouble = trouble;
    const title = holdings.length === 1 ? holdings[0].title : `${holdings.length} leases`;
    return this.#outage.retryAt(`renew ${title}`, error, this.#least(urgency));
  }
}

/**
 * Returns when the work would be told to stop. Locked rows take turns instead.
 *
 * @param {Entry} entry
 */
const urgency = ({ holding: { expiry, times }, dueAt, isLocked }) =>
  isLocked ? dueAt : expiry - times.ttl + times.useful;

exports.BATCH_SIZE = BATCH_SIZE;
exports.Renewer = Renewer;
