// Takes a lease: by a try, and then by a wait.
// Invariant: `mayHold` of the tenure is true while a grant may exist.
'use strict';
const { Call } = require('./batches.js');
const { now, sleep } = require('./clock.js');
const { NoAnswer, Outage, isFinal, isLoginRefusal, isRefusal } = require('./errors.js');
const { watchWait } = require('./nesting.js');
const { interval } = require('./statements.js');
const { columnsOf } = require('./tenure.js');

/** @import { Tenure } from './tenure.js' */

const DOUBT_TIME = 5000; // to learn whether a try got the lease, after its answer was lost

class Acquisition {
  #connections;
  #batches;
  #waits;
  #releases;

  /**
   * @param {import('./connections.js').Connections} connections
   * @param {import('./batches.js').Batches} batches
   * @param {import('./waits.js').Waits} waits
   * @param {import('./releases.js').Releases} releases
   */
  constructor(connections, batches, waits, releases) {
    this.#connections = connections;
    this.#batches = batches;
    this.#waits = waits;
    this.#releases = releases;
  }

  /**
   * Returns false if the lease was not available in time, or if the run is not due. Outlasts an outage for that time.
   *
   * @param {Tenure} tenure
   * @param {import('./runs.js').Run} [run]
   */
  async take(tenure, run) {
    const { stop, times } = tenure;
    const until = now() + times.wait;
    const warning = times.wait > 0 ? watchWait(tenure) : undefined;
    let isChecked = !run && times.keep === undefined;
    let endTurn, outage, doubtEnd;
    try {
      for (;;) {
        const began = now();
        try {
          if (!isChecked && !(await this.#check(tenure, run))) return false;
          isChecked = true;
          if (times.wait > 0) endTurn ??= await this.#waits.awaitTurn(tenure, until);
          // Also if the time is over: an outage must not look like a lease that is held.
          let isGranted = await this.#try(tenure);
          if (!isGranted && tenure.mayHold) await this.#releaseRest(tenure);
          if (!isGranted && now() < until) isGranted = await this.#waits.wait(tenure, until, () => this.#try(tenure));
          if (isGranted && (now() - tenure.sent <= times.renewal || (await this.#confirm(tenure)))) return true;
          if (now() >= until) return false;
        } catch (error) {
          stop.throwIfSet();
          const doubt = Math.min(times.ttl, DOUBT_TIME);
          const limit = tenure.mayHold ? (doubtEnd ??= Math.max(until, began) + doubt) : until;
          const isHopeless = isFinal(error) || (isLoginRefusal(error) && !this.#connections.hasLoggedIn);
          if (isHopeless || now() >= limit) throw error;
          outage ??= new Outage(tenure.events);
          // A new outage: the server was there until now.
          if (!isRefusal(error) && !(error instanceof NoAnswer) && now() - began > 1000) outage.end();
          await sleep(outage.retryAt('wait for', tenure.title, error, limit), stop);
        }
      }
    } finally {
      endTurn?.();
      warning?.clear();
    }
  }

  /**
   * Lets the server check the options before a lease is taken. Returns false if the run is not due.
   *
   * @param {Tenure} tenure
   * @param {import('./runs.js').Run} [run]
   */
  async #check(tenure, run) {
    const { names, owner, times, stop } = tenure;
    if (times.keep !== undefined)
      await this.#connections.use(tenure, (session, until) =>
        session.ask(session.sql.checkKeep, [names[0], owner, interval(times.keep)], until, stop),
      );
    return run?.isDue() ?? true;
  }

  /** @param {Tenure} tenure */
  async #try(tenure) {
    const { times, stop } = tenure;
    stop.throwIfSet();
    /** @type {Call} */
    const { answer, sent, isInDoubt, error } = await new Promise((resolve) => {
      const call = new Call(tenure, times.interval, resolve);
      // A batch that was sent cannot be cancelled, because it has the calls of others.
      stop.interrupt = () => call.sent === Infinity && resolve(call);
      this.#batches.add('tries', call);
    });
    stop.interrupt = undefined;
    if (answer) return tenure.noteAnswer(answer === '0' ? [] : [answer], sent);
    tenure.mayHold ||= isInDoubt;
    if (error) throw error;
    stop.throwIfSet();
    return await this.#connections.use(tenure, (session, until) =>
      tenure.claim(session, until).catch((error) => {
        if (times.wait === 0 || error?.code !== '42501') throw error;
        return tenure.claim(session, until, interval(0)); // a role may have the right to wait, but not to try
      }),
    );
  }

  /** @param {Tenure} tenure that may have some of its names */
  async #releaseRest(tenure) {
    await this.#releases.release(tenure);
    tenure.changeOwner(); // that release can go on in the background, and must not end the next tenure
  }

  /**
   * Renews a lease whose grant came at an unknown time.
   *
   * @param {Tenure} tenure
   */
  #confirm(tenure) {
    return this.#connections.use(tenure, async (session) => {
      const sent = now();
      const text = session.isShared ? session.sql.renewNowait : session.sql.renew;
      const rows = await session.ask(text, columnsOf([tenure]), sent + tenure.times.ttl / 2, tenure.stop);
      return rows.every(([answer]) => answer === 't') && tenure.noteAnswer(tenure.tokens, sent);
    });
  }
}

exports.Acquisition = Acquisition;
