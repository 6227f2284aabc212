import { Leases } from 'pg-lease';

import { runForLeader } from './leader.mjs';

/**
 * Replaces the leader loop that an earlier version of this module has started. Do not let the development server
 * reload pg-lease itself, because `instanceof Lost` only recognizes errors from the same copy.
 *
 * @param {(signal: AbortSignal) => Promise<unknown>} lead
 */
export function restartLeader(lead) {
  globalThis.leases ??= new Leases({ database: 'jobs' });
  globalThis.stopLeader?.abort();
  globalThis.stopLeader = new AbortController();
  return runForLeader(globalThis.leases, lead, globalThis.stopLeader).catch(console.error);
}
