// Delivers log messages and `onEvent` events to the application.
// Invariant: neither a large number of leases nor a failing or slow handler delays a loss or a renewal for long.
'use strict';
const { setImmediate, setTimeout } = require('#host').timers;

const { now } = require('./clock.js');
const { inBackground } = require('./context.js');
const { summaryOf } = require('./errors.js');
const { EVENT_TIME_SLICE, LOG_INTERVAL } = require('./timeouts.js');

/** @import { LeaseEvent, LeasesOptions } from '../index.js' */

const MAX_QUEUED_EVENTS = 50_000;

/** Any task may log or emit. Events are queued, and delivered in a later iteration of the event loop. */
class Events {
  #log;
  #onEvent;
  /**
   * The number of suppressed messages for each topic, and the last one.
   *
   * @type {Map<string, {count: number, line: string}>}
   */
  #repeats = new Map();
  /** @type {LeaseEvent[]} */
  #queue = [];

  /**
   * @param {(line: string) => void} log
   * @param {LeasesOptions['onEvent']} onEvent
   */
  constructor(log, onEvent) {
    this.#log = log;
    this.#onEvent = onEvent;
  }

  get isBusy() {
    return this.#queue.length > 0;
  }

  /** @param {string} line */
  log(line) {
    try {
      this.#log(line);
    } catch (error) {
      console.warn(line, error);
    }
  }

  /**
   * Logs the first message on a topic in a microtask, and combines those of the next few seconds into one line.
   *
   * @param {string} topic
   * @param {string} line
   */
  logThrottled(topic, line) {
    const earlier = this.#repeats.get(topic);
    if (earlier) return void Object.assign(earlier, { count: earlier.count + 1, line });
    const repeats = { count: 0, line };
    this.#repeats.set(topic, repeats);
    void Promise.resolve().then(() => this.log(line));
    const logRepeats = () => {
      this.#repeats.delete(topic);
      if (repeats.count > 0)
        this.log(repeats.line + (repeats.count > 1 ? ` (and ${repeats.count - 1} more like it)` : ''));
    };
    inBackground(() => setTimeout(logRepeats, LOG_INTERVAL).unref());
  }

  /**
   * @param {LeaseEvent['kind']} kind
   * @param {{names: string[], tokens: string[]}} tenure
   * @param {number} since The start time for the event's latency.
   */
  emit(kind, { names, tokens }, since) {
    if (!this.#onEvent) return;
    if (this.#queue.length >= MAX_QUEUED_EVENTS)
      return this.logThrottled('dropped', 'dropped an event, because onEvent is too slow: avoid blocking in it');
    if (!this.isBusy) inBackground(() => setImmediate(() => this.#deliver()));
    const latency = now() - since;
    names.forEach((name, i) => this.#queue.push({ kind, name: String(name), token: tokens[i], latency }));
  }

  #deliver() {
    const end = now() + EVENT_TIME_SLICE;
    let count = 0;
    do void this.#call(this.#queue[count++]);
    while (count < this.#queue.length && now() < end);
    this.#queue.splice(0, count);
    if (this.isBusy) setImmediate(() => this.#deliver());
  }

  /** @param {LeaseEvent} event */
  async #call(event) {
    try {
      await this.#onEvent?.(event);
    } catch (error) {
      this.logThrottled('onEvent', `onEvent failed: ${summaryOf(error)}`);
    }
  }
}

exports.Events = Events;
