// Reads the time in milliseconds, and rings the alarms of all leases with one timer.
// Invariant: the process stays alive exactly while an alarm is set. No connection of the library keeps it alive.
'use strict';
const { uptime } = require('#host').os;
const { performance } = require('#host').perfHooks;
const { clearTimeout, setTimeout } = require('#host').timers;

const { inBackground } = require('./context.js');
const { MAX_TIMER_DELAY } = require('./timeouts.js');

const UPTIME_RESOLUTION = 10; // one step of uptime()

const hasUptime = process.platform === 'linux';
const uptimeAtZero = hasUptime ? -performance.now() + uptime() * 1000 : 0;
let dateAtZero = Date.now() - performance.now();
let suspended = 0;

/** Returns a time that, on Linux, also advances while the machine is suspended. */
function now() {
  const awake = performance.now();
  const date = Date.now() - awake;
  // uptime() reads a file, so it is asked only after the date has jumped.
  if (hasUptime && Math.abs(date - dateAtZero) > UPTIME_RESOLUTION) {
    dateAtZero = date;
    suspended = Math.max(suspended, uptime() * 1000 - performance.now() - uptimeAtZero);
  }
  return awake + suspended;
}

/** @type {Set<Alarm>} */
const alarms = new Set();
/** @type {NodeJS.Timeout | undefined} */
let timer;
let timerAt = Infinity;

/** @param {number} at */
function startTimer(at) {
  const time = now();
  clearTimeout(timer);
  timerAt = Math.min(at, time + MAX_TIMER_DELAY);
  timer = inBackground(() => setTimeout(fire, Math.max(Math.ceil(timerAt - time), 1)));
}

function fire() {
  const time = now();
  for (const alarm of [...alarms]) {
    if (alarm.at > time) continue;
    const delay = time - alarm.at;
    alarm.clear();
    alarm.action(delay);
  }
  let next = Infinity;
  for (const alarm of alarms) next = Math.min(next, alarm.at);
  timerAt = Infinity;
  if (alarms.size > 0) startTimer(next);
}

class Alarm {
  at = Infinity;

  /** @param {(delay: number) => void} action learns how late it is called, and must not throw */
  constructor(action) {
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
}

/** Interrupts a task that waits for one thing at a time. It costs much less than an AbortSignal. */
class Stop {
  isSet = false;
  /** @type {unknown} */
  reason;
  /** @type {(() => void) | undefined} ends what the task waits for */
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
 * @param {Stop} [stop] ends the sleep early
 * @param {(wake: () => void) => void} [onSleep] gets a function that ends the sleep early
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
 * Returns whether the promise has settled by that time.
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
 * Sleeps, but lets the process end meanwhile.
 *
 * @param {number} until
 */
const sleepUnref = (until) => new Promise((resolve) => setTimeout(resolve, Math.max(until - now(), 1)).unref());

exports.Alarm = Alarm;
exports.Stop = Stop;
exports.sleepUnref = sleepUnref;
exports.now = now;
exports.settlesBy = settlesBy;
exports.sleep = sleep;
