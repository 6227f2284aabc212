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
const { CANCEL_TIMEOUT } = require('./timeouts.js');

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
  /**
   * The states of doc/internals/libraries.md. A tenure that was never held stays in 'acquiring', even while a late
   * grant is being released, and emits no events.
   *
   * @type {'acquiring' | 'held' | 'lost' | 'releasing' | 'ended'}
   */
  state = 'acquiring';
  /** @type {string[]} in the order of the names */
  tokens = [];
  /** Whether the owner may have one of the names, for all that the server has answered. */
  mayHold = false;
  /** Whether the application has got the lease. */
  isDelivered = false;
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
  renewalError = '';
  /** Ends the wait, and then the work. */
  stop = new Stop();
  rejection = new EarlyRejection();
  /** @type {AbortController | undefined} */
  #controller;
  #wasHandedOver = false;
  #hasEmittedLastEvent = false;
  #deadline = new Alarm(() => this.#loseByClock());

  /**
   * @param {string[]} names
   * @param {import('./timeouts.js').Timeouts} timeouts
   * @param {import('./events.js').Events} events
   */
  constructor(names, timeouts, events) {
    this.names = names;
    /** @type {'one' | 'several'} */
    this.kind = this.names.length === 1 ? 'one' : 'several';
    /** The first argument of the statements of that kind. */
    this.subject = this.kind === 'one' ? this.names[0] : this.names;
    this.timeouts = timeouts;
    this.events = events;
  }

  /** The names, for a message. */
  get title() {
    return `${this.kind === 'one' ? 'lease' : 'leases'} ${this.names.map((name) => `"${name}"`).join(', ')}`;
  }

  /** The end of a message about a session with another role. */
  get roleHint() {
    return `the lease's role "${this.role}". Let all logins of an application use one role: ALTER ROLE .. SET role`;
  }

  get expiry() {
    return this.sent + this.timeouts.ttl;
  }

  /** When the work is told to stop, unless a renewal succeeds before. */
  get deadline() {
    return this.sent + this.timeouts.untilLoss;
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

  /** Whether the lease was granted, and the application has not stopped using it yet. */
  get isInUse() {
    return this.state === 'held' || this.state === 'lost';
  }

  /** The same, also after the release. */
  get isOver() {
    return this.isLost || this.state !== 'held';
  }

  /** The error for work that goes on although `isOver` is true. */
  get overError() {
    const message = this.#wasHandedOver ? `lost ${this.title}: it was handed over` : `${this.title} was released`;
    return this.loss ?? new Lost(message);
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
    const values = [this.subject, this.owner, this.timeouts.ttlInterval];
    if (wait !== undefined) values.push(wait);
    try {
      const rows = await session.query(wait === undefined ? withoutWait : acquire, values, until, this.stop);
      return this.noteResult(rows[0]?.[0]?.match(/\d+/g) ?? [], sent);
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
  noteResult(tokens, sent) {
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
  deliver() {
    if (this.isLost) throw this.loss;
    if (this.rejection.hasHappened) throw this.stop.reason;
    this.rejection.cancel();
    this.isDelivered = true;
  }

  /** @param {unknown} reason */
  abort(reason) {
    if (!this.isDelivered && !this.loss) this.rejection.schedule(reason, CANCEL_TIMEOUT);
    this.stop.set(reason);
    this.#controller?.abort(reason);
  }

  /**
   * @param {string} why
   * @param {unknown} [cause]
   * @returns {Error}
   */
  lose(why, cause) {
    if (this.#wasHandedOver) return this.overError;
    if (!this.loss) {
      this.loss = new Lost(`lost ${this.title}: ${why}`, cause ? { cause } : {});
      if (this.state === 'held') this.state = 'lost';
      this.#deadline.clear();
      this.events.logThrottled(why, this.loss.message);
      this.#emitLastEvent('loss', this.sent);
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
  loseByRefusal(why, role) {
    this.lose(role === this.role ? why : `${why}, or role "${role}" lacks ${this.roleHint}`);
  }

  /** @param {number} sent when the grant or the renewal was asked for */
  restartTtl(sent) {
    const { isOver } = this;
    this.sent = sent;
    if (!isOver) this.#deadline.set(this.deadline);
    this.renewalError = '';
  }

  /** Stops watching the deadline, because the application has stopped. A deadline that has passed is still a loss. */
  startRelease() {
    if (now() >= this.#deadline.at) this.#loseByClock();
    if (this.isInUse) this.state = 'releasing';
    this.#deadline.clear();
  }

  /** @param {number} sent When the release was sent. */
  end(sent) {
    if (this.state === 'releasing') this.state = 'ended';
    this.#emitLastEvent('release', sent);
  }

  /** @param {number} sent When the hand-over was sent. */
  endByHandOver(sent) {
    this.mayHold = false;
    this.startRelease();
    this.#wasHandedOver = !this.loss;
    this.end(sent);
  }

  /**
   * Emits the last event of a grant, unless that was done.
   *
   * @param {'release' | 'loss'} kind
   * @param {number} since
   */
  #emitLastEvent(kind, since) {
    if (this.state === 'acquiring' || this.#hasEmittedLastEvent) return;
    this.#hasEmittedLastEvent = true;
    this.events.emit(kind, this, since);
  }

  #loseByClock() {
    this.lose(this.renewalError || 'it was not renewed in time');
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
  tenures.flatMap(({ names, timeouts }) => names.map(() => timeouts.ttlInterval)),
  tenures.flatMap(({ tokens }) => tokens),
];

exports.Tenure = Tenure;
exports.columnsOf = columnsOf;
