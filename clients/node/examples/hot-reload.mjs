import { Leases } from 'pg-lease';

import { runForLeader } from './leader.mjs';

/**
 * Replaces the leader loop that an earlier version of this module has started.
 *
 * @param {(signal: AbortSignal) => Promise<unknown>} lead
 */
export function restartLeader(lead) {
  globalThis.leases ??= new Leases({ database: 'jobs' });
  globalThis.stopLeader?.abort();
  globalThis.stopLeader = new AbortController();
  return runForLeader(globalThis.leases, lead, globalThis.stopLeader).catch(console.error);
}
