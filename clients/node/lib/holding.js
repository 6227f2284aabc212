// The state of one owner of one lease or of several, from the first try to the release.
// Invariant: `isLost` is true before the lease expires, on clocks that run at the same rate. The time counts from when
// the last renewal that succeeded was sent. A lease that is lost stays lost.
'use strict';
const { randomUUID } = require('node:crypto');
const { setMaxListeners } = require('node:events');
const { hostname } = require('node:os');

const { Alarm, Stop, now } = require('./clock.js');
const { Lost } = require('./errors.js');
const { interval } = require('./statements.js');

const PROCESS = `${hostname()}:${process.pid}`;

/** Has 64 random bits. Unlike randomBytes(), randomUUID() draws them in advance. */
function newOwner() {
  const random = randomUUID();
  return `${PROCESS}:${random.slice(0, 8)}${random.slice(-8)}`;
}

/**
 * Returns the names in the order in which all processes lock several leases.
 *
 * @param {any} given
 * @returns {string[]}
 */
function namesOf(given) {
  if (given instanceof String) return [String(given)]; // no list of characters
  const isList = typeof given === 'object' && given?.[Symbol.iterator] && !ArrayBuffer.isView(given);
  const names = isList ? [...new Set(given)] : [given];
  if (names.length === 0) throw new RangeError('a lease needs a name');
  if (!names.every((name) => ['string', 'number', 'bigint'].includes(typeof name)))
    throw new TypeError('the name of a lease must be a string, or a list of strings');
  return names.sort();
}

class Holding {
  owner = newOwner();
  /** @type {'wanted' | 'held' | 'released' | 'handed over'} */
  state = 'wanted';
  /** @type {string[]} in the order of the names */
  tokens = [];
  /** Whether the owner may have one of the names, for all that the server has answered. */
  mayHold = false;
  isHandingOver = false;
  expiry = Infinity;
  /** @type {Error | undefined} */
  loss;
  /** Why the last renewal has failed. */
  trouble = '';
  /** Ends the wait, and then the work. */
  stop = new Stop();
  /** @type {AbortController | undefined} */
  #controller;
  #deadline = new Alarm(() => this.#loseByClock());

  /**
   * @param {unknown} names
   * @param {import('./times.js').Times} times
   * @param {(line: string) => void} log
   */
  constructor(names, times, log) {
    this.names = namesOf(names);
    /** @type {'one' | 'several'} */
    this.kind = this.names.length === 1 ? 'one' : 'several';
    /** The first argument of the statements of that kind. */
    this.subject = this.kind === 'one' ? this.names[0] : this.names;
    this.times = times;
    this.ttl = interval(times.ttl);
    this.log = log;
  }

  /** The names, for a message. */
  get title() {
    return `${this.kind === 'one' ? 'lease' : 'leases'} ${this.names.map((name) => `"${name}"`).join(', ')}`;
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

  changeOwner() {
    this.owner = newOwner();
    this.mayHold = false;
  }

  /** @param {unknown} reason */
  abort(reason) {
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
      this.log(this.loss.message);
      this.abort(this.loss);
    }
    return this.loss;
  }

  /** @param {number} sent when the grant or the renewal was asked for */
  countFrom(sent) {
    if (!this.isOver) this.#deadline.set(sent + this.times.useful);
    this.expiry = sent + this.times.ttl;
    this.trouble = '';
  }

  /** @param {'released' | 'handed over'} state */
  end(state) {
    if (this.state === 'held') this.state = this.isLost ? 'released' : state;
    this.#deadline.clear();
  }

  #loseByClock() {
    this.lose(this.trouble || 'it was not renewed in time');
  }
}

/**
 * Returns the arrays of names, owners, ttls and tokens, with one element for each name.
 *
 * @param {Holding[]} holdings
 */
const columnsOf = (holdings) => [
  holdings.flatMap(({ names }) => names),
  holdings.flatMap(({ names, owner }) => names.map(() => owner)),
  holdings.flatMap(({ names, ttl }) => names.map(() => ttl)),
  holdings.flatMap(({ tokens }) => tokens),
];

exports.Holding = Holding;
exports.columnsOf = columnsOf;
