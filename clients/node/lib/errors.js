// Defines the library's errors, classifies those of the driver, and paces the retries during an outage.
'use strict';
const { now } = require('./clock.js');
const { BACKOFF, MAX_BACKOFF } = require('./timeouts.js');

/** @type {WeakSet<object>} Errors of a driver or framework that were caused by a loss. */
const causedByLoss = new WeakSet();

/**
 * Matches a failed fence, a cancellation in pg or axios, an aborted transaction, and a closed connection, including
 * Prisma's.
 */
const LOSS_CODE = /^(LEASE|57014|ERR_CANCELED|25P02|57P|08|ECONN|EPIPE|ETIMEDOUT|P1017)/;
/** pg reports a closed connection without an error code. */
const LOSS_MESSAGE = /^(Connection terminated|Client .* is not queryable)/;

class Lost extends Error {
  get name() {
    return 'Lost';
  }

  /**
   * @param {any} error
   * @returns {boolean}
   */
  static [Symbol.hasInstance](error) {
    if (error?.name === 'SuppressedError') return error.error instanceof this; // `await using` combines two errors.
    return Object.prototype.isPrototypeOf.call(this.prototype, error) || (this === Lost && causedByLoss.has(error));
  }
}

class NotAcquired extends Error {
  /** @type {Date | undefined} */
  recoveryEnd;

  get name() {
    return 'NotAcquired';
  }
}

/** The server did not respond in time. Applications see the name of this class when they log the error. */
class NoAnswer extends Error {
  constructor(message = 'the server did not answer in time') {
    super(message);
  }
}

/**
 * Returns the error and those that it wraps.
 *
 * @param {any} error
 * @returns {any[]}
 */
function causesOf(error) {
  const causes = new Set();
  for (let each = error; each && !causes.has(each); each = causeOf(each)) causes.add(each);
  return [...causes];
}

/**
 * Prisma keeps the database error in `meta`.
 *
 * @param {any} error
 */
const causeOf = (error) => error.cause ?? error.original ?? error.driverAdapterError ?? error.meta;

/**
 * Returns the error that run() throws when the callback fails after a loss. An error that was caused by the loss keeps
 * its class and fields, and also becomes an instance of Lost.
 *
 * @param {any} error
 * @param {Error} loss
 */
function afterLoss(error, loss) {
  if (error?.name === 'AbortError' && error.cause === loss) return loss;
  if (error?.code === '57014') {
    loss.cause ??= error;
    return loss;
  }
  /** @param {any} cause */
  const indicatesLoss = (cause) =>
    cause === loss ||
    cause.name === 'AbortError' ||
    LOSS_CODE.test(cause.code) ||
    LOSS_MESSAGE.test(printable(() => cause.message));
  if (causesOf(error).some(indicatesLoss)) causedByLoss.add(error);
  return error;
}

/**
 * Returns whether the server responded with an error, as opposed to the connection breaking.
 *
 * @param {any} error
 */
const isRefusal = (error) => Boolean(error?.severity) && !/^(08|57P|25P0[34])/.test(error.code);

/**
 * Returns whether the user, password or database was rejected. pg itself rejects a missing password.
 *
 * @param {any} error
 */
const isAuthError = (error) => /^(28|3D)/.test(error?.code) || /^SASL: /.test(error?.message);

/**
 * Returns whether the same call would fail again.
 *
 * @param {any} error
 */
const isPermanent = (error) => /^(22|42|0A|LEASE|ERR_INVALID_RETURN_VALUE)/.test(error?.code);

/**
 * Returns whether a call should fail instead of retrying. Credentials that have worked before may be in rotation.
 *
 * @param {unknown} error
 * @param {boolean} hasConnected
 */
const isFatal = (error, hasConnected) => isPermanent(error) || (isAuthError(error) && !hasConnected);

/**
 * Returns whether the error comes from an outage, a failover or overload, rather than from the statement.
 *
 * @param {any} error
 */
const isTransient = (error) =>
  isRefusal(error) ? /^(25006|28|40|53|55P03|57)/.test(error.code) || error.severity === 'FATAL' : !isPermanent(error);

/**
 * Returns whether the statement certainly had no effect. After any other error it is in doubt.
 *
 * @param {any} error
 */
const isRolledBack = (error) => isPermanent(error) || /^(25006|3F000|40001|40P01|53200|55P03)/.test(error?.code);

/**
 * Returns the text of an error, or a placeholder if reading it throws, as a getter of the application's error can.
 *
 * @param {() => unknown} read
 */
function printable(read) {
  try {
    return String(read());
  } catch {
    return 'an error that cannot be printed';
  }
}

/**
 * Returns a one-line description. An error for several addresses has a code but no message.
 *
 * @param {any} error
 * @returns {string}
 */
const summaryOf = (error) => printable(() => error?.message || error?.code || error).split('\n')[0];

/** Tracks consecutive errors of one operation, logs the first, and computes the backoff. */
class Outage {
  #events;
  #minBackoff;
  #maxBackoff;
  /** @type {number | undefined} */
  #since;

  /**
   * @param {{logThrottled: (topic: string, line: string) => void}} events
   * @param {number} minBackoff
   * @param {number} maxBackoff
   */
  constructor(events, minBackoff = BACKOFF, maxBackoff = MAX_BACKOFF) {
    this.#events = events;
    this.#minBackoff = minBackoff;
    this.#maxBackoff = maxBackoff;
  }

  /**
   * Returns when to retry. The first retry is immediate. The delay then grows, but leaves time for several more
   * attempts before the deadline.
   *
   * @param {string} verb
   * @param {string} title
   * @param {unknown} error
   * @param {number} deadline
   */
  retryAt(verb, title, error, deadline) {
    const time = now();
    if (this.#since === undefined) {
      this.#since = time;
      this.#events.logThrottled(`${verb} ${summaryOf(error)}`, `could not ${verb} ${title}: ${summaryOf(error)}`);
      return time;
    }
    const delay = Math.min((time - this.#since) / 4, (deadline - time) / 10, this.#maxBackoff);
    return time + Math.max(delay, this.#minBackoff);
  }

  end() {
    this.#since = undefined;
  }
}

exports.Lost = Lost;
exports.NoAnswer = NoAnswer;
exports.NotAcquired = NotAcquired;
exports.Outage = Outage;
exports.afterLoss = afterLoss;
exports.causesOf = causesOf;
exports.isPermanent = isPermanent;
exports.isFatal = isFatal;
exports.isRefusal = isRefusal;
exports.isRolledBack = isRolledBack;
exports.isTransient = isTransient;
exports.printable = printable;
exports.summaryOf = summaryOf;
