// What the work can do with its lease. index.d.ts documents the calls.
// Invariant: a hand-over whose outcome is unknown is a loss.
'use strict';
const { now, settles } = require('./clock.js');
const { NoAnswer, isRolledBack, summary } = require('./errors.js');
const { fence, query } = require('./fence.js');
const { IN_TRANSACTION } = require('./statements.js');

/** @import * as Api from '../index.js' */

const ENDED = 'it has ended, or belongs to another role';

/** @implements {Api.Lease} */
class Lease {
  #holding;
  #sql;
  #run;
  #release;
  /** @type {Map<string, string> | undefined} */
  #tokens;

  /**
   * @param {import('./holding.js').Holding} holding
   * @param {import('./statements.js').Statements} sql
   * @param {import('./runs.js').Run | undefined} run
   * @param {() => Promise<void>} release
   */
  constructor(holding, sql, run, release) {
    this.#holding = holding;
    this.#sql = sql;
    this.#run = run;
    this.#release = release;
  }

  get name() {
    if (this.#holding.kind !== 'one')
      throw new Error('several leases have no single name and token: use names and tokens');
    return this.names[0];
  }

  get names() {
    return this.#holding.names;
  }

  get owner() {
    return this.#holding.owner;
  }

  get token() {
    return this.tokens.get(this.name) ?? '';
  }

  get tokens() {
    return (this.#tokens ??= new Map(this.#holding.tokens.map((token, i) => [this.names[i], token])));
  }

  get runKey() {
    return this.#run?.key;
  }

  get runAttempt() {
    return this.#run?.attempt;
  }

  get lost() {
    return this.#holding.isOver;
  }

  get signal() {
    return this.#holding.signal;
  }

  check() {
    if (this.lost) throw this.#holding.whyOver;
    this.#holding.stop.throwIfSet(); // by the caller of run()
  }

  /** @param {Api.Transaction} transaction */
  async fence(transaction) {
    this.check();
    await fence(this.#holding, transaction, 'fence()', this.#sql.fence, [this.names, this.#holding.tokens]);
  }

  /** @param {Api.Transaction} transaction */
  async finish(transaction) {
    if (!this.#run) throw new Error('finish() needs the option once or oncePer');
    this.#run.isFinishedByWork = true; // also if the call fails, and the work goes on after its ROLLBACK
    this.check();
    await fence(this.#holding, transaction, 'finish()', this.#sql.runFinish, [this.name, this.token, true, null]);
  }

  async release() {
    if (this.#run?.isFinishedByWork === false && !this.lost)
      throw new Error('release() would leave the run without an outcome: call finish() first, or return');
    await this.#release();
    if (this.#holding.loss) throw this.#holding.loss;
  }

  /**
   * @param {Api.Database} db
   * @param {string | null} note
   */
  async setNote(db, note) {
    this.check();
    const refused = await query(db, this.#sql.setNote, [this.names, this.owner, note]);
    if (refused.length > 0) throw this.#holding.lose(ENDED);
  }

  /**
   * @param {Api.Database} db
   * @param {string | null} [successor]
   */
  async handOver(db, successor) {
    const holding = this.#holding;
    if (holding.kind !== 'one') throw new Error('handOver() needs a single lease');
    if (this.lost) throw holding.whyOver; // not check(): work that the caller has told to stop may still hand over
    if ((await this.#askInTime(db, IN_TRANSACTION)).length > 0)
      throw new Error('handOver() needs a client outside of a transaction');
    const outcome = await this.#askToHandOver(db, successor);
    if (outcome === 'handed over' && !this.lost) {
      holding.mayHold = false;
      holding.end(outcome);
      await this.#release();
      return true;
    }
    if (outcome !== 'held' || !holding.mayHold) holding.lose(ENDED);
    if (this.lost) throw holding.whyOver;
    return false;
  }

  /**
   * Returns 'handed over', 'held' or 'ended'.
   *
   * @param {Api.Database} db
   * @param {string | null} [successor]
   */
  async #askToHandOver(db, successor) {
    const holding = this.#holding;
    if (this.lost) throw holding.whyOver;
    if (holding.isHandingOver) throw new Error('another handOver() has not returned yet');
    holding.isHandingOver = true;
    try {
      return (await this.#askInTime(db, this.#sql.handOver, [this.name, this.owner, successor, this.token]))[0].outcome;
    } catch (error) {
      if (!isRolledBack(error)) throw holding.lose(`it may have been handed over: ${summary(error)}`, error);
      if (holding.mayHold) throw error;
      return 'ended';
    } finally {
      holding.isHandingOver = false;
    }
  }

  /** @param {Parameters<typeof query>} statement */
  async #askInTime(...statement) {
    const rows = query(...statement);
    if (!(await settles(rows, now() + this.#holding.times.answer))) throw new NoAnswer();
    return rows;
  }
}

exports.Lease = Lease;
