// Sends the tries, the releases and other short statements, over a limited number of connections.
// Invariant: no call keeps a connection while it waits for a lease or a fence.
'use strict';
const { Alarm, now, sleep } = require('./clock.js');
const { NoAnswer, Outage, isFinal, isLoginRefusal, isRefusal, isRolledBack } = require('./errors.js');
const { columnsOf } = require('./holding.js');
const { Slots } = require('./slots.js');
const { interval } = require('./statements.js');
const { RELEASE_TIME } = require('./times.js');

/** @import { Stop } from './clock.js' */
/** @import { Holding } from './holding.js' */
/** @import { Rows, Session } from './session.js' */
/** @import { Statements } from './statements.js' */
/** @typedef {{sent: number, sql: Statements}} Grant */

const DOUBT_TIME = 5000; // to learn whether a try got the lease, after its answer was lost
const RELEASE_TIME_AFTER_LOSS = 1000;
const FENCE_TIME = 200; // then a release goes on in the background, because the fence may be the caller's own
const FENCE_PAUSES = { first: 30, longest: 500 };

/**
 * Sends a statement that has one row with the tokens of each holding, and returns the grants.
 *
 * @param {Session} session
 * @param {Holding[]} holdings
 * @param {Parameters<Session['ask']>} statement
 * @returns {Promise<(Grant | undefined)[]>}
 */
async function claim(session, holdings, ...statement) {
  const grant = { sent: now(), sql: session.sql };
  try {
    const rows = await session.ask(...statement);
    return holdings.map((holding, i) => {
      const tokens = rows[i]?.[0]?.match(/\d+/g);
      holding.tokens = tokens ?? [];
      if (tokens || holding.kind === 'one') holding.mayHold = Boolean(tokens); // of several, some may be left
      return tokens ? grant : undefined;
    });
  } catch (error) {
    if (!isRolledBack(error)) for (const holding of holdings) holding.mayHold = true;
    throw error;
  }
}

class Calls {
  /** The number of releases that have not ended. */
  releases = 0;
  waitsForFences = true;
  #connections;
  #slots;
  #quietUntil = 0;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {number} limit
   */
  constructor(connections, limit) {
    this.#connections = connections;
    this.#slots = new Slots(limit);
  }

  /**
   * Lends a session to an action. Repeats the action if an idle session turns out to have ended.
   *
   * @template T
   * @param {{times: {connect: number, answer: number}, mayHold?: boolean, stop?: Stop, until?: number}} caller
   * @param {(session: Session, until: number) => Promise<T>} action
   */
  async use({ times, mayHold, stop, until = Infinity }, action) {
    const patientUntil = Math.min(until, now() + times.answer);
    // A lease that is held is urgent: it must not expire behind a crowd of tries.
    while (!this.#slots.take() && !(await this.#slots.wait(until, stop, mayHold))) {
      stop?.throwIfSet();
      if (now() >= patientUntil) throw new NoAnswer();
    }
    try {
      for (let idle = this.#connections.reuse(); ; idle = undefined) {
        const session = idle ?? (await this.#connections.open(times, until, stop));
        try {
          const result = await action(session, Math.min(until, now() + times.answer));
          this.#connections.giveBack(session);
          return result;
        } catch (error) {
          this.#connections.giveBack(session, error);
          if (!idle || stop?.isSet || isRefusal(error) || error instanceof NoAnswer) throw error;
        }
      }
    } catch (error) {
      // Calls may queue for long while the server answers. But they must not wait for a silent server in turn.
      if (error instanceof NoAnswer) this.#slots.dismiss();
      throw error;
    } finally {
      this.#slots.giveBack();
    }
  }

  /**
   * Returns the first value of the answer. Before the grant, the end of the wait cancels the statement.
   *
   * @param {Holding} holding
   * @param {Exclude<keyof Statements, 'isCurrent' | 'one' | 'several'>} statement
   * @param {unknown[]} values
   */
  async ask({ times, mayHold, state, stop }, statement, values) {
    const caller = { times, mayHold, stop: state === 'wanted' ? stop : undefined };
    const rows = await this.use(caller, (session, until) =>
      session.ask(session.sql[statement], values, until, caller.stop),
    );
    return rows[0][0];
  }

  /**
   * Repeats a step through an outage.
   *
   * @template T
   * @param {Holding} holding
   * @param {number} until
   * @param {() => Promise<T>} step
   */
  async persist(holding, until, step, what = 'wait for') {
    const stop = holding.state === 'wanted' ? holding.stop : undefined;
    let outage;
    let doubtEnd;
    for (;;) {
      const began = now();
      try {
        return await step();
      } catch (error) {
        stop?.throwIfSet();
        const doubt = Math.min(holding.times.ttl, DOUBT_TIME);
        const limit = holding.mayHold ? (doubtEnd ??= Math.max(until, began) + doubt) : until;
        const isHopeless = isFinal(error) || (isLoginRefusal(error) && !this.#connections.hasConnected);
        if (isHopeless || holding.isLost || now() >= limit) throw error;
        outage ??= new Outage(holding.log);
        // A new outage: the server was there until now.
        if (!isRefusal(error) && !(error instanceof NoAnswer) && now() - began > 1000) outage.end();
        await sleep(outage.retryAt(`${what} ${holding.title}`, error, limit), stop);
        stop?.throwIfSet();
      }
    }
  }

  /** @param {Holding} holding */
  async try(holding) {
    const { kind, subject, owner, ttl, stop } = holding;
    const [grant] = await this.use(holding, (session, until) =>
      claim(session, [holding], session.sql[kind].try, [subject, owner, ttl], until, stop).catch((error) => {
        if (holding.times.wait === 0 || error?.code !== '42501') throw error;
        // A role may have the right to wait, but not to try.
        return claim(session, [holding], session.sql[kind].acquire, [subject, owner, ttl, interval(0)], until, stop);
      }),
    );
    return grant;
  }

  /** @param {Holding[]} holdings with one name each */
  tryEach(holdings) {
    return this.use({ times: holdings[0].times }, (session, until) =>
      claim(session, holdings, session.sql.tryEach, columnsOf(holdings).slice(0, 3), until),
    );
  }

  /**
   * Renews a lease whose grant came at an unknown time.
   *
   * @param {Holding} holding
   * @returns {Promise<Grant | undefined>}
   */
  confirm(holding) {
    return this.use(holding, async (session) => {
      const sent = now();
      const rows = await session.ask(
        session.sql.renew,
        columnsOf([holding]),
        sent + holding.times.ttl / 2,
        holding.stop,
      );
      return rows.every(([answer]) => answer === 't') ? { sent, sql: session.sql } : undefined;
    });
  }

  /**
   * Returns false if the lease had ended before. A release that takes long goes on in the background.
   *
   * @param {Holding} holding
   * @param {number} [keep]
   * @returns {Promise<boolean>}
   */
  release(holding, keep) {
    return new Promise((resolve) => {
      const began = now();
      const patience = holding.loss ? RELEASE_TIME_AFTER_LOSS : RELEASE_TIME;
      const alarm = new Alarm(() => resolve(true));
      alarm.set(began + patience);
      this.releases++;
      void this.#release(holding, keep, patience, () => alarm.set(began + FENCE_TIME)).then((wasHeld) => {
        this.releases--;
        alarm.clear();
        resolve(wasHeld);
      });
    });
  }

  /**
   * @param {Holding} holding
   * @param {number | undefined} keep
   * @param {number} patience with a server that fails
   * @param {() => void} onFence
   */
  async #release(holding, keep, patience, onFence) {
    const { kind, subject, owner, times } = holding;
    const expiry = Math.min(holding.expiry, now() + times.ttl);
    const limits = { connect: Math.min(times.connect, patience), answer: patience };
    let unanswered = 0; // each of them may have succeeded
    /** @type {(session: Session, until: number) => Promise<Rows>} */
    const send = (session, until) => {
      unanswered++;
      // Just before the expiry, a shorter limit would cost a sound connection.
      const limit = Math.max(until, now() + RELEASE_TIME_AFTER_LOSS);
      return session.ask(session.sql[kind].release, [subject, owner, interval(keep)], limit);
    };
    let pause = FENCE_PAUSES.first;
    let outage;
    let until = expiry;
    for (let began = now(); began < until; began = now()) {
      try {
        const rows = await this.use({ times: limits, mayHold: true, until }, send);
        return rows[0][0] === 't' || unanswered > 1;
      } catch (/** @type {any} */ error) {
        if (error?.code === '55P03' && this.waitsForFences) {
          unanswered--;
          until = expiry;
          onFence();
          await sleep(now() + pause);
          pause = Math.min(2 * pause, FENCE_PAUSES.longest);
          continue;
        }
        until = isFinal(error) || error?.code === '55P03' ? began : Math.min(until, began + patience);
        outage ??= new Outage((line) => this.#logRelease(holding, line));
        await sleep(Math.min(until, outage.retryAt(`release ${holding.title}`, error, until)));
      }
    }
    if (!outage && !holding.loss)
      this.#logRelease(holding, `could not release ${holding.title}: it was in use until its expiry`);
    return true;
  }

  /**
   * Logs only the first of many releases that fail together.
   *
   * @param {Holding} holding
   * @param {string} line
   */
  #logRelease(holding, line) {
    if (now() < this.#quietUntil) return;
    this.#quietUntil = now() + RELEASE_TIME;
    holding.log(line);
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
      return (await session.ask(session.sql.releaseAll, [owner], until)).map(([name]) => String(name));
    } finally {
      await session.close();
    }
  }
}

exports.Calls = Calls;
exports.claim = claim;
