// Releases leases.
// Invariant: a release keeps no connection while it waits for a fence, and its caller waits only for a limited time.
'use strict';
const { Call, answersOf } = require('./batches.js');
const { Alarm, doze, now, sleep } = require('./clock.js');
const { inBackground } = require('./context.js');
const { Outage, isFinal, isRolledBack } = require('./errors.js');
const { hasOpenFence } = require('./fence.js');
const { warnOfOldFence } = require('./nesting.js');
const { interval } = require('./statements.js');
const { RELEASE_TIME } = require('./times.js');

/** @import { Tenure } from './tenure.js' */

const RELEASE_TIME_AFTER_LOSS = 1000;
const FENCE_TIME = 200; // then a release goes on in the background, because the fence may be the caller's own
const FENCE_PAUSES = { first: 30, longest: 500 };
const COMMIT_POLL_TIME = 5; // asks only the driver

class Releases {
  /** The number of releases that have not ended. */
  count = 0;
  /** After close(), a release that has to wait is left to the expiry. */
  isClosed = false;
  #connections;
  #batches;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {import('./batches.js').Batches} batches
   */
  constructor(connections, batches) {
    this.#connections = connections;
    this.#batches = batches;
  }

  /**
   * Tells the tenure if it had ended before. A release that takes long goes on in the background, until the expiry.
   *
   * @param {Tenure} tenure
   * @param {number} [keep]
   * @returns {Promise<void>}
   */
  release(tenure, keep) {
    return new Promise((resolve) => void this.#persist(tenure, interval(keep), resolve));
  }

  /**
   * @param {Tenure} tenure
   * @param {string | null} keep
   * @param {() => void} letReturn
   */
  async #persist(tenure, keep, letReturn) {
    const began = now();
    const { owner, events } = tenure;
    const patience = tenure.loss ? RELEASE_TIME_AFTER_LOSS : RELEASE_TIME;
    const expiry = Math.min(tenure.expiry, began + tenure.times.ttl);
    let hasReturned = false;
    const leave = () => {
      hasReturned = true;
      letReturn();
    };
    const alarm = new Alarm(leave);
    alarm.set(began + (hasOpenFence(tenure) ? FENCE_TIME : patience));
    this.count++;
    const call = new Call(tenure, keep, letReturn);
    const ask = () => this.#ask(call, owner, patience, expiry);
    let pause = FENCE_PAUSES.first;
    let hasWarned = false;
    let outage;
    for (let time = began; time < expiry; time = now()) {
      try {
        await (hasReturned || tenure.rejection.hasHappened ? inBackground(ask) : ask());
        const hadEnded = call.answer === '0' && !call.isInDoubt;
        if (hadEnded && tenure.state === 'released' && !hasReturned)
          tenure.loseAs('it had ended before the work', call.role);
        break;
      } catch (/** @type {any} */ error) {
        if (error?.code === '55P03' && !this.isClosed && now() + pause < expiry) {
          if (hasOpenFence(tenure)) {
            leave(); // the caller cannot commit before it has returned
            hasWarned ||= warnOfOldFence(tenure, began);
          } else alarm.set(began + FENCE_TIME);
          await sleepBehindFence(tenure, now() + pause);
          pause = Math.min(2 * pause, FENCE_PAUSES.longest);
          continue;
        }
        const next = (outage ??= new Outage(events)).retryAt('release', tenure.title, error, expiry);
        const isPatient = next < began + patience; // later tries do not keep the process alive
        if (isFinal(error) || error?.code === '55P03' || (this.isClosed && !isPatient)) break;
        await (isPatient ? sleep : doze)(Math.min(next, expiry));
      }
    }
    tenure.emitEnd('release', call.answer ? call.sent : began);
    this.count--;
    alarm.clear();
    letReturn();
  }

  /**
   * Asks in a batch, and alone if that gives no answer. Throws 55P03 at a fence.
   *
   * @param {Call} call gets the answer
   * @param {string} owner
   * @param {number} patience
   * @param {number} expiry
   */
  async #ask(call, owner, patience, expiry) {
    call.error = undefined;
    await new Promise((end) => {
      call.end = end;
      this.#batches.add('releases', call);
    });
    if (call.error) throw call.error;
    if (call.answer) return;
    const limits = { connect: Math.min(call.tenure.times.connect, patience), answer: patience };
    await this.#connections.use({ times: limits, mayHold: true, until: expiry }, async (session, until) => {
      call.noteSending(session, now());
      // Just before the expiry, a shorter limit would cost a sound connection.
      const limit = Math.max(until, call.sent + RELEASE_TIME_AFTER_LOSS);
      const ask = session.sql.hasBatches && hasOpenFence(call.tenure) ? askQuietly : askPlainly;
      try {
        call.answer = await ask(session, call, owner, limit);
      } catch (error) {
        call.isInDoubt ||= !isRolledBack(error);
        throw error;
      }
    });
    if (!call.answer) throw Object.assign(new Error('a fenced transaction is still open'), { code: '55P03' });
  }

  /**
   * Uses a new connection: an idle one may have ended, and a retry could miss released names.
   *
   * @param {string} owner
   */
  async releaseAll(owner) {
    const until = now() + RELEASE_TIME;
    const session = await this.#connections.open({ times: { connect: RELEASE_TIME, answer: RELEASE_TIME }, until });
    try {
      for (;;) {
        try {
          return (await session.ask(session.sql.releaseAll, [owner], until)).map(([name]) => String(name));
        } catch (/** @type {any} */ error) {
          if (error.code !== '40001' || now() >= until) throw error;
        }
      }
    } finally {
      await session.close();
    }
  }
}

/**
 * @callback Ask returns the answer as a batch would
 * @param {import('./session.js').Session} session
 * @param {Call} call
 * @param {string} owner
 * @param {number} until
 * @returns {Promise<string | undefined>}
 */

/** @type {Ask} */
async function askPlainly(session, { tenure, time }, owner, until) {
  const rows = await session.ask(session.sql[tenure.kind].release, [tenure.subject, owner, time], until);
  return rows[0][0] === 't' ? '1' : '0';
}

/** @type {Ask} At a fence it gets no answer, and the server logs no error. */
async function askQuietly(session, { tenure: { names }, time }, owner, until) {
  const columns = [names, names.map(() => owner), names.map(() => time)];
  const answers = answersOf(await session.ask(session.sql.releaseEach, columns, until));
  if (answers.includes(undefined)) return undefined;
  return answers.includes('0') ? '0' : '1';
}

/**
 * Wakes early when the caller's own fenced transaction has ended.
 *
 * @param {Tenure} tenure
 * @param {number} until
 */
async function sleepBehindFence(tenure, until) {
  if (!hasOpenFence(tenure)) return sleep(until);
  while (hasOpenFence(tenure) && now() < until) await sleep(now() + COMMIT_POLL_TIME);
}

exports.Releases = Releases;
