// Helpers for your application's tests. Use them only on a test database.
import type { Leases } from './index.js';

/**
 * Frees all held and cooling leases that the role may release, including those of other processes, and forgets the
 * role's runs. Call it before each test. Code that still holds a lease from this instance sees it as lost.
 */
export function freeAll(leases: Leases): Promise<void>;

/**
 * Simulates the loss of a lease, as if the server had stopped responding. The lease is released when the callback
 * finishes. Throws if this instance does not hold the lease.
 */
export function lose(leases: Leases, name: string): void;
