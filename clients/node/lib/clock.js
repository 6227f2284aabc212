// Provides the time in milliseconds, and fires all alarms from a single timer.
// Invariant: the library keeps the process alive only while an alarm is set, and never through a connection.
'use strict';
const { uptime } = require('#host').os;
const { performance } = require('#host').perfHooks;
const { clearTimeout, setTimeout } = require('#host').timers;

const { inBackground } = require('./context.js');
const { MAX_SLEEP, UPTIME_RESOLUTION } = require('./timeouts.js');

const hasUptime = process.platform === 'linux';
const uptimeAtZero = hasUptime ? -performance.now() + uptime() * 1000 : 0;
let dateAtZero = Date.now() - performance.now();
let suspended = 0;

/** Returns a monotonic time. On Linux, it keeps advancing while the machine is suspended. */
function now() {
  const awake = performance.now();
  const date = Date.now() - awake;
  // uptime() reads a file, so it is called only after the wall clock has jumped.
  if (hasUptime && Math.abs(date - dateAtZero) > UPTIME_RESOLUTION) {
    dateAtZero = date;
    suspended = Math.max(suspended, uptime() * 1000 - performance.now() - uptimeAtZero);
  }
  return awake + suspended;
}

/** @param {number} step Tasks that sleep until the next multiple of the same step wake together. */
const nextMultipleOf = (step) => (Math.floor(now() / step) + 1) * step;

/** @type {Set<Alarm>} */
const alarms = new Set();
/** @type {NodeJS.Timeout | undefined} */
let timer;
let timerAt = Infinity;

/** @param {number} at */
function startTimer(at) {
  const time = now();
  clearTimeout(timer);
  timerAt = Math.min(at, time + MAX_SLEEP);
  timer = inBackground(() => setTimeout(fire, Math.max(Math.ceil(timerAt - time), 1)));
}

function fire() {
  const time = now();
  for (const alarm of [...alarms]) {
    if (alarm.at > time) continue;
    const delay = time - alarm.at;
    alarm.clear();
    alarm.action?.(delay);
  }
  let next = Infinity;
  for (const alarm of alarms) next = Math.min(next, alarm.at);
  timerAt = Infinity;
  if (alarms.size > 0) startTimer(next);
}

/** A timer that can be moved and cleared cheaply. Its action runs outside the async context of any request. */
class Alarm {
  at = Infinity;

  /** @param {(delay: number) => void} action Receives how late the alarm has fired. It must not throw. */
  constructor(action) {
    /** @type {typeof action | undefined} */
    this.action = action;
  }

  /** @param {number} at */
  set(at) {
    this.at = at;
    alarms.add(this);
    if (at <= timerAt) startTimer(at);
    timer?.ref();
  }

  clear() {
    this.at = Infinity;
    alarms.delete(this);
    if (alarms.size === 0) timer?.unref();
  }

  /**
   * Clears the alarm for good, and drops its action. When V8 resizes a long-lived Set, the old table keeps its entries
   * alive until a full garbage collection. Everything that the action refers to would move to the old generation with
   * them, which for releases costs a fifth of the library's CPU time under load.
   */
  dispose() {
    this.clear();
    this.action = undefined;
  }
}

/** Cancels a task that waits for one thing at a time. It is much cheaper than an AbortSignal. */
class Stop {
  isSet = false;
  /** @type {unknown} */
  reason;
  /** @type {(() => void) | undefined} Interrupts whatever the task is currently waiting for. */
  interrupt;

  /** @param {unknown} reason */
  set(reason) {
    if (this.isSet) return;
    this.isSet = true;
    this.reason = reason;
    this.interrupt?.();
  }

  throwIfSet() {
    if (this.isSet) throw this.reason;
  }
}

/**
 * @param {number} until
 * @param {Stop} [stop] Ends the sleep early.
 * @param {(wake: () => void) => void} [onSleep] Receives a function that ends the sleep early.
 * @returns {Promise<void>}
 */
function sleep(until, stop, onSleep) {
  return new Promise((resolve) => {
    if (stop?.isSet) return resolve();
    const wake = () => {
      alarm.clear();
      resolve();
    };
    const alarm = new Alarm(wake);
    alarm.set(until);
    if (stop) stop.interrupt = wake;
    onSleep?.(wake);
  });
}

/**
 * Waits for a promise, and returns whether it settled before the deadline.
 *
 * @param {Promise<unknown>} promise
 * @param {number} until
 */
async function settlesBy(promise, until) {
  let hasSettled = false;
  await sleep(until, undefined, (wake) => promise.finally(() => (hasSettled = true)).then(wake, wake));
  return hasSettled;
}

/**
 * Sleeps without keeping the process alive.
 *
 * @param {number} until
 */
const sleepUnref = (until) => new Promise((resolve) => setTimeout(resolve, Math.max(until - now(), 1)).unref());

exports.Alarm = Alarm;
exports.Stop = Stop;
exports.sleepUnref = sleepUnref;
exports.nextMultipleOf = nextMultipleOf;
exports.now = now;
exports.settlesBy = settlesBy;
exports.sleep = sleep;
