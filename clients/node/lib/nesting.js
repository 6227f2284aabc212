// Knows the leases whose work has led to a call, and warns of a wait that these leases may keep from ending.
// Invariant: only the async context of the work of run() counts, so unrelated callers cause no warning.
'use strict';
const { AsyncLocalStorage } = require('#host').asyncHooks;

const { Alarm, now } = require('./clock.js');
const { DEADLOCK_WARNING_DELAY } = require('./timeouts.js');

/** @import { Tenure } from './tenure.js' */

/** @type {import('node:async_hooks').AsyncLocalStorage<Tenure[]>} */
const context = new AsyncLocalStorage();

/** Returns the tenures whose work has led to the current call, the innermost last. */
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
 * Warns instead of throwing, because the work need not await the call. Returns an alarm to clear after the wait.
 *
 * @param {Tenure} tenure that is about to wait
 */
function watchForDeadlock({ names, title, events }) {
  const held = enclosing().filter(({ isOver }) => !isOver);
  if (held.length === 0) return undefined;
  // The same name of another Leases object may belong to another database.
  const own = held.find((outer) => outer.events === events && outer.names.some((name) => names.includes(name)));
  if (own)
    return void events.log(`the work of ${own.title} waits for its own lease, which is not free before that work ends`);
  const alarm = new Alarm(() => {
    const holders = held.filter(({ isOver }) => !isOver).map((outer) => outer.title);
    if (holders.length === 0) return;
    const line =
      `the work of ${holders.join(' and ')} has waited 10 s for ${title}. ` +
      'If another caller takes them in the other order, both wait without end. Take them together, as a list of names';
    events.logThrottled(line, line);
  });
  alarm.set(now() + DEADLOCK_WARNING_DELAY);
  return alarm;
}

/**
 * Warns of a released lease that the fence of its work keeps for long, and returns whether it has. The work has ended,
 * so no context shows what its caller waits for.
 *
 * @param {Tenure} tenure
 * @param {number} releasedAt
 */
function warnOfOldFence({ title, events }, releasedAt) {
  if (now() < releasedAt + DEADLOCK_WARNING_DELAY) return false;
  const line =
    `an open transaction still keeps ${title} by its fence, 10 s after the release. ` +
    'If it waits for a lease, this can be a deadlock. Take all leases of a transaction once, as a list of names';
  events.logThrottled('old fence', line);
  return true;
}

module.exports = { runCallback, enclosing, warnOfOldFence, watchForDeadlock };
