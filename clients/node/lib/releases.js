// Releases leases.
// Invariant: a release keeps no connection while it waits for a fence, and its caller waits only for a limited time.
'use strict';
const { Alarm, doze, now, sleep } = require('./clock.js');
const { Outage, isFinal, isRolledBack } = require('./errors.js');
const { interval } = require('./statements.js');
const { RELEASE_TIME } = require('./times.js');

/** @import { Tenure } from './tenure.js' */

/**
 * @typedef {object} Release
 * @property {Tenure} tenure
 * @property {string} owner
 * @property {string | null} keep
 * @property {number} patience with a server that fails
 * @property {number} expiry
 * @property {number} sent when its last statement was sent
 * @property {boolean} isInDoubt whether a statement without an answer may have succeeded
 */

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
   * Returns false if the lease had ended before. A release that takes long goes on in the background.
   *
   * @param {Tenure} tenure
   * @param {number} [keep]
   * @returns {Promise<boolean>}
   */
  release(tenure, keep) {
    return new Promise((resolve) => void this.#persist(tenure, interval(keep), resolve));
  }

  /**
   * Tries until the expiry.
   *
   * @param {Tenure} tenure
   * @param {string | null} keep
   * @param {(wasHeld: boolean) => void} tell the caller
   */
  async #persist(tenure, keep, tell) {
    const began = now();
    const { owner, events } = tenure;
    const patience = tenure.loss ? RELEASE_TIME_AFTER_LOSS : RELEASE_TIME;
    const expiry = Math.min(tenure.expiry, began + tenure.times.ttl);
    const release = { tenure, owner, keep, patience, expiry, sent: began, isInDoubt: false };
    const alarm = new Alarm(() => tell(true));
    alarm.set(began + patience);
    this.count++;
    let pause = FENCE_PAUSES.first;
    let outage;
    let wasHeld = true;
    for (let isOver = began >= expiry; !isOver; isOver ||= now() >= expiry) {
      try {
        wasHeld = (await this.#ask(release)) || release.isInDoubt;
        if (wasHeld && tenure.state === 'released' && !tenure.loss) events.emit('release', tenure, release.sent);
        isOver = true;
      } catch (/** @type {any} */ error) {
        if (error?.code === '55P03' && !this.isClosed && now() + pause < expiry) {
          alarm.set(began + FENCE_TIME);
          await sleep(now() + pause);
          pause = Math.min(2 * pause, FENCE_PAUSES.longest);
          continue;
        }
        const next = (outage ??= new Outage(events)).retryAt('release', tenure.title, error, expiry);
        const isPatient = next < began + patience;
        isOver = isFinal(error) || error?.code === '55P03' || (this.isClosed && !isPatient);
        if (!isOver) await (isPatient ? sleep : doze)(Math.min(next, expiry));
      }
    }
    this.count--;
    alarm.clear();
    tell(wasHeld);
  }

  /** @param {Release} release */
  async #ask(release) {
    const { tenure, owner, keep, patience, expiry } = release;
    const call = this.#batches.add('releases', tenure, keep);
    if (call) {
      await call.ended;
      release.isInDoubt ||= call.isInDoubt;
      release.sent = call.sent;
      if (call.error) throw call.error;
      if (call.answer) return call.answer === '1';
    }
    const times = { connect: Math.min(tenure.times.connect, patience), answer: patience };
    return this.#connections.use({ times, mayHold: true, until: expiry }, async (session, until) => {
      release.sent = now();
      // Just before the expiry, a shorter limit would cost a sound connection.
      const limit = Math.max(until, release.sent + RELEASE_TIME_AFTER_LOSS);
      try {
        const rows = await session.ask(session.sql[tenure.kind].release, [tenure.subject, owner, keep], limit);
        return rows[0][0] === 't';
      } catch (error) {
        release.isInDoubt ||= !isRolledBack(error);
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
    const session = await this.#connections.open({ connect: RELEASE_TIME, answer: RELEASE_TIME }, until);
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
