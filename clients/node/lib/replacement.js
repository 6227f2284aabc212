// Opens a session next to a call that is slow, because only a new connection can tell a dead one from a slow server.
// Invariant: the slow call is left alone, and no session stays open unless it is returned.
'use strict';
const { Stop, now, sleep } = require('./clock.js');
const { MAX_RENEWAL_BACKOFF } = require('./timeouts.js');

/** @import { Session } from './session.js' */

/**
 * Returns a new session if one is ready before the call has settled, and otherwise undefined. It never rejects.
 *
 * @param {Promise<unknown>} call
 * @param {number} from When to start connecting.
 * @param {(stop: Stop) => Promise<Session>} connect
 * @returns {Promise<Session | undefined>}
 */
function replacementFor(call, from, connect) {
  const stop = new Stop();
  const end = () => void stop.set(undefined);
  return Promise.race([call.then(end, end), connectUntilStopped(from, connect, stop)]);
}

/**
 * @param {number} from
 * @param {(stop: Stop) => Promise<Session>} connect
 * @param {Stop} stop
 */
async function connectUntilStopped(from, connect, stop) {
  await sleep(from, stop);
  while (!stop.isSet) {
    const session = await connect(stop).catch(() => undefined);
    if (session && !stop.isSet) return session;
    void session?.close();
    await sleep(now() + MAX_RENEWAL_BACKOFF, stop);
  }
  return undefined;
}

exports.replacementFor = replacementFor;
