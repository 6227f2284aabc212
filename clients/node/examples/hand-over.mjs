import { setTimeout } from 'node:timers/promises';

/**
 * Leads until it is asked to stop and a successor waits, as in a rolling deployment.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {import('pg-lease').Database} db
 * @param {AbortSignal} stop
 * @param {() => Promise<unknown>} nextStep
 */
export async function leadUntilRelieved(leases, db, stop, nextStep) {
  await leases.run('leader', { ttl: 10_000, wait: Infinity }, async (lease) => {
    while (!(stop.aborted && (await lease.handOver(db)))) {
      lease.check();
      await nextStep();
      await setTimeout(1000, undefined, { signal: lease.signal });
    }
  });
}
