import type { Leases } from 'pg-lease';

/** Ships order 42 while holding its lease. Rejects with `NotAcquired` if the order stays busy. */
export async function shipOrder(leases: Leases, ship: (signal: AbortSignal) => Promise<void>): Promise<void> {
  await using lease = await leases.acquireOrThrow('order-42', { wait: 500 });
  await ship(lease.signal);
}
