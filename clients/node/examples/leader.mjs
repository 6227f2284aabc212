import { Lost } from 'pg-lease';

/**
 * Leads whenever this process gets the lease, until SIGTERM or until `stop` is aborted.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {(signal: AbortSignal) => Promise<unknown>} lead
 */
export async function runForLeader(leases, lead, stop = new AbortController()) {
  process.once('SIGTERM', () => stop.abort());

  while (!stop.signal.aborted) {
    try {
      await leases.run('leader', { ttl: 10_000, wait: Infinity, signal: stop.signal }, (lease) => lead(lease.signal));
    } catch (error) {
      if (error instanceof Lost) console.warn(error.message);
      else if (!stop.signal.aborted) throw error;
    }
  }
}
