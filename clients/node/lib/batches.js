// Sends the tries and releases that wait for a connection as one statement, with one commit.
// Invariant: a call gets the answer that it would have got alone, or none, and then asks alone. Only calls with the same
// limit for an answer share a statement, so each keeps its own.
'use strict';
const { setImmediate } = require('#host').timers;

const { now } = require('./clock.js');
const { isRefusal, isRolledBack } = require('./errors.js');
const { NO_SERVER } = require('./statements.js');

/** @import { Session } from './session.js' */
/** @import { Tenure } from './tenure.js' */
/** @typedef {{times: Tenure['times'], releases: Set<Call>, tries: Set<Call>}} Queue */

const LARGEST = 64; // a transaction's usual share of the lock table

/** A try or a release of one name. */
class Call {
  /** @type {string | undefined} a token, '1' for a release, or '0' for false */
  answer;
  /** @type {unknown} why the server has not answered */
  error;
  /** Whether a statement without an answer may have made the change. */
  isInDoubt = false;
  sent = Infinity;
  sql = NO_SERVER;
  end = () => {};
  /** @type {Promise<void>} */
  ended = new Promise((resolve) => (this.end = resolve));

  /**
   * @param {Tenure} tenure
   * @param {string | null} time the ttl, or how long to keep the lease
   */
  constructor(tenure, time) {
    this.tenure = tenure;
    this.time = time;
  }
}

/** @param {Call[]} calls */
const columnsOf = (calls) =>
  calls.length === 0
    ? []
    : [
        calls.map(({ tenure }) => tenure.subject),
        calls.map(({ tenure }) => tenure.owner),
        calls.map(({ time }) => time),
      ];

/**
 * @param {Set<Call>} calls
 * @param {number} count
 */
function takeFirst(calls, count) {
  const taken = [];
  for (const call of calls) {
    if (taken.length === count) break;
    taken.push(call);
    calls.delete(call);
  }
  return taken;
}

class Batches {
  #connections;
  /** @type {Map<number, Queue>} the calls that are not sent yet, by their limit for an answer */
  #queues = new Map();

  /** @param {import('./connections.js').Connections} connections */
  constructor(connections) {
    this.#connections = connections;
  }

  /**
   * Returns nothing if the caller has to ask alone.
   *
   * @param {'tries' | 'releases'} kind
   * @param {Tenure} tenure
   * @param {string | null} time
   */
  add(kind, tenure, time) {
    if (tenure.kind !== 'one' || !this.#connections.hasBatches) return undefined;
    const { times } = tenure;
    const queue = this.#queues.get(times.answer) ?? this.#newQueue(times);
    if (times.connect > queue.times.connect) queue.times = times;
    const call = new Call(tenure, time);
    queue[kind].add(call);
    return call;
  }

  /**
   * Ends a try that is not sent yet, and returns whether it was one.
   *
   * @param {Call} call
   */
  withdraw(call) {
    if (!this.#queues.get(call.tenure.times.answer)?.tries.delete(call)) return false;
    call.end();
    return true;
  }

  /**
   * The calls of this turn of the event loop join, and then those that come until a connection is free.
   *
   * @param {Tenure['times']} times
   */
  #newQueue(times) {
    /** @type {Queue} */
    const queue = { times, releases: new Set(), tries: new Set() };
    this.#queues.set(times.answer, queue);
    setImmediate(() => {
      const count = queue.releases.size + queue.tries.size;
      if (count > (this.#connections.hasFree ? 1 : 0)) return void this.#send(queue);
      for (const call of this.#take(queue, Infinity).flat()) call.end();
    });
    return queue;
  }

  /**
   * Returns the releases and the tries of the next statement. Further calls ask for another connection.
   *
   * @param {Queue} queue
   * @param {number} count
   */
  #take(queue, count) {
    const releases = takeFirst(queue.releases, count); // first, because their leases are no longer renewed
    const tries = takeFirst(queue.tries, count - releases.length);
    if (queue.releases.size + queue.tries.size === 0) this.#queues.delete(queue.times.answer);
    else setImmediate(() => void this.#send(queue));
    return [releases, tries];
  }

  /** @param {Queue} queue */
  async #send(queue) {
    /** @type {Call[][] | undefined} */
    let batch;
    try {
      await this.#connections.use(queue, (session, until) => {
        batch ??= this.#take(queue, session.sql.hasBatches ? LARGEST : Infinity);
        return ask(session, batch[0], batch[1], until);
      });
    } catch (error) {
      // A refusal of the statement may concern only one of the calls.
      if (!batch || !isRefusal(error))
        for (const call of (batch ??= this.#take(queue, Infinity)).flat()) call.error = error;
    }
    for (const calls of batch ?? []) for (const call of calls) call.end();
  }
}

/**
 * Releases first, so that a try can get a lease that the same statement releases.
 *
 * @param {Session} session
 * @param {Call[]} releases
 * @param {Call[]} tries
 * @param {number} until
 */
async function ask(session, releases, tries, until) {
  const { sql } = session;
  const calls = releases.concat(tries);
  if (calls.length === 0 || !sql.hasBatches) return;
  const text = tries.length === 0 ? sql.releaseEach : releases.length === 0 ? sql.tryEach : sql.releaseAndTryEach;
  const sent = now();
  try {
    const [[array]] = await session.ask(text, [...columnsOf(releases), ...columnsOf(tries)], until);
    const answers = String(array).slice(1, -1).split(',');
    calls.forEach((call, i) => {
      if (answers[i] !== 'NULL') call.answer = answers[i];
      call.sent = sent;
      call.sql = sql;
    });
  } catch (error) {
    if (!isRolledBack(error)) for (const call of calls) call.isInDoubt = true;
    throw error;
  }
}

exports.Batches = Batches;
exports.Call = Call;
