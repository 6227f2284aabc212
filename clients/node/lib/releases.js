// Releases leases.
// Invariant: a release keeps no connection while it waits for a fence, and its caller waits only for a limited time.
'use strict';
const { Call } = require('./batches.js');
const { Alarm, doze, now, sleep } = require('./clock.js');
const { Outage, isFinal, isRolledBack } = require('./errors.js');
const { interval } = require('./statements.js');
const { RELEASE_TIME } = require('./times.js');

/** @import { Tenure } from './tenure.js' */

const RELEASE_TIME_AFTER_LOSS = 1000;
const FENCE_TIME = 200; // then a release goes on in the background, because the fence may be the caller's own
const FENCE_PAUSES = { first: 30, longest: 500 };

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
    const alarm = new Alarm(() => {
      hasReturned = true;
      letReturn();
    });
    alarm.set(began + patience);
    this.count++;
    const call = new Call(tenure, keep, letReturn);
    let pause = FENCE_PAUSES.first;
    let outage;
    for (let time = began; time < expiry; time = now()) {
      try {
        call.error = undefined;
        await new Promise((end) => {
          call.end = end;
          this.#batches.add('releases', call);
        });
        if (call.error) throw call.error;
        if (!call.answer) await this.#askAlone(call, owner, patience, expiry);
        const hadEnded = call.answer === '0' && !call.isInDoubt;
        if (hadEnded && tenure.state === 'released' && !hasReturned) tenure.lose('it had ended before the work');
        break;
      } catch (/** @type {any} */ error) {
        if (error?.code === '55P03' && !this.isClosed && now() + pause < expiry) {
          alarm.set(began + FENCE_TIME);
          await sleep(now() + pause);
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
   * @param {Call} call gets the answer as from a batch
   * @param {string} owner
   * @param {number} patience
   * @param {number} expiry
   */
  #askAlone(call, owner, patience, expiry) {
    const { kind, subject, times } = call.tenure;
    const limits = { connect: Math.min(times.connect, patience), answer: patience };
    return this.#connections.use({ times: limits, mayHold: true, until: expiry }, async (session, until) => {
      call.sent = now();
      // Just before the expiry, a shorter limit would cost a sound connection.
      const limit = Math.max(until, call.sent + RELEASE_TIME_AFTER_LOSS);
      try {
        const rows = await session.ask(session.sql[kind].release, [subject, owner, call.time], limit);
        call.answer = rows[0][0] === 't' ? '1' : '0';
      } catch (error) {
        call.isInDoubt ||= !isRolledBack(error);
        throw error;
      }
    });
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

exports.Releases = Releases;
