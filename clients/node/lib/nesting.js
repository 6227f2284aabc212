// Tracks which leases the current callback holds, and warns of waits that may be deadlocks.
// Invariant: only the async context of a run() callback counts, so unrelated callers never cause a warning.
'use strict';
const { AsyncLocalStorage, AsyncResource } = require('#host').asyncHooks;

const { Alarm, now } = require('./clock.js');
const { DEADLOCK_WARNING_DELAY } = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

/** @type {import('node:async_hooks').AsyncLocalStorage<Tenure[]>} */
const context = new AsyncLocalStorage();

/** Returns the tenures whose callbacks enclose the current call, innermost last. */
const enclosing = () => context.getStore() ?? [];

/**
 * @param {import('../index.js').Work} callback
 * @param {Tenure} tenure
 * @param {import('./lease.js').Lease} lease
 */
function runCallback(callback, tenure, lease) {
  const outer = enclosing().filter(({ isInUse }) => isInUse);
  return context.run([...outer, tenure], callback, lease);
}

/**
 * Returns a function that aborts the controller in the current async context. The listeners do not count as part of
 * a callback, which does not wait for them, so a close() in a listener still waits for that callback.
 *
 * @param {AbortController} controller
 * @returns {(reason: unknown) => void}
 */
function bindAbort(controller) {
  const scope = new AsyncResource('pg-lease');
  return (reason) => {
    const abort = () => controller.abort(reason);
    scope.runInAsyncScope(() => (enclosing().length > 0 ? context.run([], abort) : abort()));
  };
}

/**
 * Warns of a wait inside a callback. It does not throw, because the callback may not be awaiting the call. Returns an
 * alarm that the caller clears after the wait.
 *
 * @param {Tenure} tenure The tenure that is about to wait.
 */
function watchForDeadlock({ names, title, events }) {
  const held = enclosing().filter(({ isOver }) => !isOver);
  if (held.length === 0) return undefined;
  // In another Leases object, the same name may belong to a different database.
  const own = held.find((outer) => outer.events === events && outer.names.some((name) => names.includes(name)));
  if (own)
    return void events.log(
      `the holder of ${own.title} is waiting for its own lease: leases are not reentrant, so remove the nested call`,
    );
  const alarm = new Alarm(() => {
    const holders = held.filter(({ isOver }) => !isOver).map((outer) => outer.title);
    if (holders.length === 0) return;
    const line =
      `possible deadlock: the holder of ${holders.join(' and ')} has waited 10 s for ${title}; ` +
      'acquire all the leases in one call, with a list of names';
    events.logThrottled(line, line);
  });
  alarm.set(now() + DEADLOCK_WARNING_DELAY);
  return alarm;
}

/**
 * Warns if a fence has blocked a release for a long time, and returns whether it warned. The callback has finished, so
 * no async context shows what the transaction is waiting for.
 *
 * @param {Tenure} tenure
 * @param {number} releasedAt
 */
function warnOfOldFence({ title, events }, releasedAt) {
  if (now() < releasedAt + DEADLOCK_WARNING_DELAY) return false;
  const line =
    `possible deadlock: an open fenced transaction still holds ${title}, 10 s after the release began; ` +
    'commit it or roll it back; ' +
    'if that transaction needs another lease, acquire all the leases in one call, with a list of names';
  events.logThrottled('old fence', line);
  return true;
}

module.exports = { bindAbort, runCallback, enclosing, warnOfOldFence, watchForDeadlock };
