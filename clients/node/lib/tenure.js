// The state of one owner of one lease or of several, from the first try to the release.
// Invariant: `isLost` is true before the lease expires, on clocks that run at the same rate. The time counts from when
// the last renewal that succeeded was sent. A lease that is lost stays lost.
'use strict';
const { randomBytes } = require('#host').crypto;
const { setMaxListeners } = require('#host').events;
const { hostname } = require('#host').os;

const { Alarm, Stop, now } = require('./clock.js');
const { Lost, isRolledBack } = require('./errors.js');
const { EarlyRejection } = require('./rejection.js');
const { NO_SERVER } = require('./statements.js');
const { CANCEL_TIME } = require('./times.js');

/** @import { Session } from './session.js' */

const PROCESS = `${hostname()}:${process.pid}`;

let digits = '';

/** Has 64 random bits. They are drawn in advance, because each draw is slow. */
function newOwner() {
  digits = digits.slice(16) || randomBytes(512).toString('hex');
  return `${PROCESS}:${digits.slice(0, 16)}`;
}

class Tenure {
  owner = newOwner();
  /** @type {'wanted' | 'held' | 'released' | 'handed over'} */
  state = 'wanted';
  /** @type {string[]} in the order of the names */
  tokens = [];
  /** Whether the owner may have one of the names, for all that the server has answered. */
  mayHold = false;
  /** Whether the application has got the lease. */
  hasBegun = false;
  isHandingOver = false;
  /** When the grant, or the last renewal that succeeded, was asked for. */
  sent = Infinity;
  /** The statements for the server that has granted the lease. */
  sql = NO_SERVER;
  /** The role that the lease was granted to. */
  role = '';
  /** @type {unknown[] | undefined} what fence.js knows of the transactions that may be open */
  fences;
  /** @type {(() => void) | undefined} */
  onLoss;
  /** @type {Error | undefined} */
  loss;
  /** Why the last renewal has failed. */
  trouble = '';
  /** Ends the wait, and then the work. */
  stop = new Stop();
  rejection = new EarlyRejection();
  /** @type {AbortController | undefined} */
  #controller;
  #hasEmittedEnd = false;
  #deadline = new Alarm(() => this.#loseByClock());

  /**
   * @param {string[]} names
   * @param {import('./times.js').Times} times
   * @param {import('./events.js').Events} events
   */
  constructor(names, times, events) {
    this.names = names;
    /** @type {'one' | 'several'} */
    this.kind = this.names.length === 1 ? 'one' : 'several';
    /** The first argument of the statements of that kind. */
    this.subject = this.kind === 'one' ? this.names[0] : this.names;
    this.times = times;
    this.events = events;
  }

  /** The names, for a message. */
  get title() {
    return `${this.kind === 'one' ? 'lease' : 'leases'} ${this.names.map((name) => `"${name}"`).join(', ')}`;
  }

  /** The end of a message about a session with another role. */
  get roleAdvice() {
    return `the lease's role "${this.role}". Let all logins of an application use one role: ALTER ROLE .. SET role`;
  }

  get expiry() {
    return this.sent + this.times.ttl;
  }

  /** When the work is told to stop, unless a renewal succeeds before. */
  get deadline() {
    return this.sent + this.times.useful;
  }

  get signal() {
    if (!this.#controller) {
      this.#controller = new AbortController();
      setMaxListeners(0, this.#controller.signal); // the work may pass it to many calls
      if (this.stop.isSet) this.#controller.abort(this.stop.reason);
    }
    return this.#controller.signal;
  }

  /** Whether the work has to stop. Reads the clock. */
  get isLost() {
    if (now() >= this.#deadline.at) this.#loseByClock();
    return this.loss !== undefined;
  }

  /** The same, also after the release. */
  get isOver() {
    return this.isLost || this.state !== 'held';
  }

  /** The error for work that goes on although `isOver` is true. */
  get whyOver() {
    const isHandedOver = this.state === 'handed over';
    return (
      this.loss ?? new Lost(isHandedOver ? `lost ${this.title}: it was handed over` : `${this.title} was released`)
    );
  }

  /**
   * Asks for the lease by a try or a wait, and returns whether the server has granted it.
   *
   * @param {Session} session
   * @param {number} until
   * @param {string | null} [wait] an interval, or null for no limit
   */
  async claim(session, until, wait) {
    const sent = now();
    this.noteSession(session);
    const { try: withoutWait, acquire } = session.sql[this.kind];
    const values = [this.subject, this.owner, this.times.interval];
    if (wait !== undefined) values.push(wait);
    try {
      const rows = await session.ask(wait === undefined ? withoutWait : acquire, values, until, this.stop);
      return this.noteAnswer(rows[0]?.[0]?.match(/\d+/g) ?? [], sent);
    } catch (error) {
      if (!isRolledBack(error)) this.mayHold = true;
      throw error;
    }
  }

  /** @param {Session} session that asks for the lease */
  noteSession({ sql, role }) {
    this.sql = sql;
    this.role = role;
  }

  /**
   * Returns whether the answer is a grant.
   *
   * @param {string[]} tokens none for a refusal
   * @param {number} sent
   */
  noteAnswer(tokens, sent) {
    const isGrant = tokens.length > 0;
    if (isGrant || this.kind === 'one') this.mayHold = isGrant; // of several, some may be left
    this.tokens = tokens;
    this.sent = isGrant ? sent : Infinity;
    return isGrant;
  }

  changeOwner() {
    this.owner = newOwner();
    this.mayHold = false;
  }

  /** Call it just before the application gets the lease. Throws if it is too late for that. */
  begin() {
    if (this.isLost) throw this.loss;
    if (this.rejection.hasHappened) throw this.stop.reason;
    this.rejection.cancel();
    this.hasBegun = true;
  }

  /** @param {unknown} reason */
  abort(reason) {
    if (!this.hasBegun && !this.loss) this.rejection.schedule(reason, CANCEL_TIME);
    this.stop.set(reason);
    this.#controller?.abort(reason);
  }

  /**
   * @param {string} why
   * @param {unknown} [cause]
   * @returns {Error}
   */
  lose(why, cause) {
    if (this.state === 'handed over') return this.whyOver;
    if (!this.loss) {
      this.loss = new Lost(`lost ${this.title}: ${why}`, cause ? { cause } : {});
      this.#deadline.clear();
      this.events.logFirst(why, this.loss.message);
      this.emitEnd('loss', this.sent);
      this.onLoss?.();
      this.abort(this.loss);
    }
    return this.loss;
  }

  /**
   * Loses the lease after the server has refused a renewal or the release.
   *
   * @param {string} why the usual reason
   * @param {string} role of the session that has asked
   */
  loseAs(why, role) {
    this.lose(role === this.role ? why : `${why}, or role "${role}" lacks ${this.roleAdvice}`);
  }

  /** @param {number} sent when the grant or the renewal was asked for */
  countFrom(sent) {
    const { isOver } = this;
    this.sent = sent;
    if (!isOver) this.#deadline.set(this.deadline);
    this.trouble = '';
  }

  /** @param {'released' | 'handed over'} state */
  end(state) {
    if (this.state === 'held') this.state = this.isLost ? 'released' : state;
    this.#deadline.clear();
  }

  /**
   * Emits the last event of a grant, unless that was done.
   *
   * @param {'release' | 'loss'} kind
   * @param {number} since
   */
  emitEnd(kind, since) {
    if (this.state === 'wanted' || this.#hasEmittedEnd) return;
    this.#hasEmittedEnd = true;
    this.events.emit(kind, this, since);
  }

  #loseByClock() {
    this.lose(this.trouble || 'it was not renewed in time');
  }
}

/**
 * Returns the arrays of names, owners, ttls and tokens, with one element for each name.
 *
 * @param {Tenure[]} tenures
 */
const columnsOf = (tenures) => [
  tenures.flatMap(({ names }) => names),
  tenures.flatMap(({ names, owner }) => names.map(() => owner)),
  tenures.flatMap(({ names, times }) => names.map(() => times.interval)),
  tenures.flatMap(({ tokens }) => tokens),
];

exports.Tenure = Tenure;
exports.columnsOf = columnsOf;
