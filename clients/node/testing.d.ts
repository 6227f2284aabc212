// Aids for the tests of an application. Use them only on a test database.
import type { Leases } from './index.js';

/**
 * Frees all held and cooling leases that the role may release, also those of other processes, and forgets the role's runs.
 * Work that still holds a lease of this object is told of its loss.
 */
export function freeAll(leases: Leases): Promise<void>;

/**
 * Tells the work that holds this lease of its loss, as if the server had stopped answering. The lease is released when
 * the work ends. Throws if this object does not hold the lease.
 */
export function lose(leases: Leases, name: string): void;
