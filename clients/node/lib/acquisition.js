// Takes a lease: by a try, and then by a wait.
// Invariant: `mayHold` of the tenure is true while a grant may exist. A grant for a caller that has left is released here.
'use strict';
const { now, settles, sleep } = require('./clock.js');
const { NoAnswer, Outage, isFinal, isLoginRefusal, isRefusal } = require('./errors.js');
const { interval } = require('./statements.js');
const { columnsOf } = require('./tenure.js');
const { CANCEL_TIME } = require('./times.js');

/** @import { Call } from './batches.js' */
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
   * Returns false if the lease was not available in time, or if the run is not due.
   *
   * @param {Tenure} tenure
   * @param {import('./runs.js').Run} [run]
   */
  async take(tenure, run) {
    const { wait, keep } = tenure.times;
    const until = now() + wait;
    if (keep !== undefined) await this.#persist(tenure, until, () => this.#checkKeep(tenure));
    if (run && !(await this.#persist(tenure, until, () => run.isDue()))) return false;
    const take = () => this.#persist(tenure, until, () => this.#take(tenure, until));
    return await (wait > 0 ? this.#waits.inTurn(tenure, until, take) : take());
  }

  /**
   * Repeats a step through an outage.
   *
   * @template T
   * @param {Tenure} tenure
   * @param {number} until
   * @param {() => Promise<T>} step
   */
  async #persist(tenure, until, step) {
    let outage;
    let doubtEnd;
    for (;;) {
      const began = now();
      try {
        tenure.stop.throwIfSet();
        return await step();
      } catch (error) {
        tenure.stop.throwIfSet();
        const doubt = Math.min(tenure.times.ttl, DOUBT_TIME);
        const limit = tenure.mayHold ? (doubtEnd ??= Math.max(until, began) + doubt) : until;
        const isHopeless = isFinal(error) || (isLoginRefusal(error) && !this.#connections.address);
        if (isHopeless || now() >= limit) throw error;
        outage ??= new Outage(tenure.events);
        // A new outage: the server was there until now.
        if (!isRefusal(error) && !(error instanceof NoAnswer) && now() - began > 1000) outage.end();
        await sleep(outage.retryAt('wait for', tenure.title, error, limit), tenure.stop);
      }
    }
  }

  /**
   * @param {Tenure} tenure
   * @param {number} until
   */
  async #take(tenure, until) {
    for (;;) {
      let isGranted = await this.#try(tenure);
      if (!isGranted && tenure.mayHold) {
        await this.#releases.release(tenure); // some of several names may be left
        tenure.changeOwner(); // that release can go on in the background, and must not end the next tenure
      }
      if (!isGranted && now() < until) isGranted = await this.#waits.wait(tenure, until, () => this.#try(tenure));
      if (!isGranted) return false;
      if (now() - tenure.sent <= tenure.times.renewal || (await this.#confirm(tenure))) return true;
      if (now() >= until) return false;
    }
  }

  /** @param {Tenure} tenure */
  async #try(tenure) {
    const { times, stop } = tenure;
    const call = this.#batches.add('tries', tenure, times.interval);
    if (call) {
      await new Promise((resolve) => {
        void call.ended.then(resolve);
        stop.interrupt = () => void this.#giveUp(call).then(resolve);
      });
      stop.interrupt = undefined;
      if (call.answer) return tenure.noteAnswer(call.answer === '0' ? [] : [call.answer], call.sent, call.sql);
      tenure.mayHold ||= call.isInDoubt;
      if (call.error) throw call.error;
      stop.throwIfSet();
    }
    return await this.#connections.use(tenure, (session, until) =>
      tenure.claim(session, until).catch((error) => {
        if (times.wait === 0 || error?.code !== '42501') throw error;
        return tenure.claim(session, until, interval(0)); // a role may have the right to wait, but not to try
      }),
    );
  }

  /**
   * The statement of a batch cannot be cancelled, because it has the calls of others.
   *
   * @param {Call} call
   */
  async #giveUp(call) {
    if (this.#batches.withdraw(call) || (await settles(call.ended, now() + CANCEL_TIME))) return;
    void call.ended.then(() => call.answer !== '0' && this.#releases.release(call.tenure));
  }

  /**
   * Renews a lease whose grant came at an unknown time.
   *
   * @param {Tenure} tenure
   */
  #confirm(tenure) {
    return this.#connections.use(tenure, async (session) => {
      const sent = now();
      const rows = await session.ask(session.sql.renew, columnsOf([tenure]), sent + tenure.times.ttl / 2, tenure.stop);
      return rows.every(([answer]) => answer === 't') && tenure.noteAnswer(tenure.tokens, sent, session.sql);
    });
  }

  /** @param {Tenure} tenure */
  #checkKeep(tenure) {
    const values = [tenure.names[0], tenure.owner, interval(tenure.times.keep)];
    return this.#connections.use(tenure, (session, until) =>
      session.ask(session.sql.checkKeep, values, until, tenure.stop),
    );
  }
}

exports.Acquisition = Acquisition;
