// One connection through pg.
// Invariant: each call ends in time, also if the driver does not return.
'use strict';
const { setImmediate } = require('node:timers');
const pg = require('pg');

const { Alarm, now, settles, sleep } = require('./clock.js');
const { NoAnswer } = require('./errors.js');
const { FIND_SCHEMA, statementsOf } = require('./statements.js');

/** @import { Stop } from './clock.js' */
/** @typedef {(string | null)[][]} Rows */

const CANCEL_TIME = 2000;
const CANCEL_PAUSE = 100;
const CLOSE_TIME = 1000;
const BLOCKED = 100; // an alarm that is so late shows that the event loop was blocked
const LOGIN_STEPS = 12; // turns of the event loop
const AS_TEXT = { getTypeParser: () => String };

class Session {
  sql = statementsOf('public', false);
  /** False after a cancel request, too: it could hit a later statement. */
  isUsable = false;
  /** When the session was last given back, or 0 if it is new. */
  idleSince = 0;
  #source;
  /** @type {any} */
  #client;
  #isDropped = false;
  #loginSteps = LOGIN_STEPS;
  /** @type {((error: unknown) => void) | undefined} fails the current call */
  #reject;
  #deadline = new Alarm((delay) => this.#giveUp(delay));

  /** @param {import('./source.js').Source} source */
  constructor(source) {
    this.#source = source;
  }

  /**
   * @param {number} until
   * @param {Stop} [stop]
   */
  async connect(until, stop) {
    await this.#call(until, stop, (done) => {
      this.#source
        .connect((client) => this.#adopt(client))
        .then(
          () => done(),
          (error) => done(error ?? new Error('could not connect')),
        );
    });
    this.#client.connection.stream.unref?.();
    this.#client.connectionParameters.query_timeout = 0; // would end a wait
    this.#loginSteps = 0;
    this.isUsable = true;
  }

  /**
   * @param {number} until
   * @param {Stop} [stop]
   */
  async findSchema(until, stop) {
    const [[schema, isCurrent] = []] = await this.ask(FIND_SCHEMA, [], until, stop);
    const why = 'the database has no leases: run CREATE EXTENSION lease, or the script lease-hosted.sql';
    if (!schema) throw Object.assign(new Error(why), { code: '42704' });
    this.sql = statementsOf(schema, isCurrent === 't');
  }

  /**
   * @param {string} text
   * @param {unknown[]} values
   * @param {number} until
   * @param {Stop} [stop] cancels the statement. The answer still tells what the server has done.
   */
  ask(text, values, until, stop) {
    return this.#call(until, stop, (done) =>
      this.#client.query({ text, values, rowMode: 'array', types: AS_TEXT }, done),
    );
  }

  /** @param {number} until an earlier end for the current call */
  hurry(until) {
    if (this.#reject && until < this.#deadline.at) this.#deadline.set(until);
  }

  /** Ends an idle connection. */
  async close() {
    if (this.#client && !this.#isDropped) await settles(this.#client.end(), now() + CLOSE_TIME);
    this.#drop();
  }

  /** @param {pg.Client} client */
  #adopt(client) {
    const onEnd = () => (this.isUsable = false);
    client.on('end', onEnd);
    client.on('error', onEnd); // without a handler, a lost connection ends the process
    this.#client = client;
    if (!this.#isDropped) return;
    this.#drop();
    throw new NoAnswer();
  }

  /** @param {unknown} [why] for the current call */
  #drop(why) {
    this.isUsable = false;
    this.#isDropped = true;
    this.#deadline.clear();
    this.#reject?.(why);
    this.#reject = undefined;
    this.#client?.connection.stream.destroy();
  }

  /**
   * @param {number} until
   * @param {Stop | undefined} stop
   * @param {(done: (error?: unknown, result?: {rows: Rows}) => void) => void} start
   * @returns {Promise<Rows>}
   */
  #call(until, stop, start) {
    return new Promise((resolve, reject) => {
      stop?.throwIfSet();
      start((error, result) => {
        if (this.#reject !== reject) return;
        this.#reject = undefined;
        this.#deadline.clear();
        if (error) reject(error);
        else resolve(result?.rows ?? []);
      });
      this.#reject = reject;
      this.#deadline.set(until);
      if (stop) stop.interrupt = () => this.#reject === reject && this.#interrupt(stop.reason);
    });
  }

  /**
   * Drops the connection, but first lets the event loop read its input: blocking work may have kept the answer unread.
   *
   * @param {number} delay
   */
  #giveUp(delay) {
    const call = this.#reject;
    setImmediate(() => {
      if (this.#reject !== call) return;
      if (delay > BLOCKED && this.#loginSteps-- > 0) return this.#deadline.set(now() + BLOCKED);
      if (this.isUsable) void this.#cancel(); // the statement may still wait for a lock
      this.#drop(new NoAnswer());
    });
  }

  /** @param {unknown} why */
  async #interrupt(why) {
    if (!this.isUsable) return this.#drop(why);
    this.isUsable = false;
    this.hurry(now() + CANCEL_TIME);
    // A request that overtakes the statement has no effect.
    do {
      await this.#cancel();
      if (this.#reject) await sleep(now() + CANCEL_PAUSE);
    } while (this.#reject);
  }

  /** Asks the server to cancel the current statement, over another connection. */
  async #cancel() {
    const { host, port, processID, secretKey } = this.#client;
    const { stream } = this.#source.settings;
    if (typeof stream === 'object') return; // the only way to the server is in use
    /** @type {any} */
    let connection;
    const request = new Promise((resolve, reject) => {
      connection = new pg.Connection({ stream });
      connection.on('connect', () => connection.cancel(processID, secretKey));
      connection.on('error', reject).on('end', resolve);
      if (host.startsWith('/')) connection.connect(`${host}/.s.PGSQL.${port}`);
      else connection.connect(port, host);
    });
    await settles(request, now() + CANCEL_TIME);
    connection?.stream.destroy();
  }
}

exports.Session = Session;
