// What an application in TypeScript writes. `npm run lint` checks its types, and nothing runs it.
import type { NodePgDatabase } from 'drizzle-orm/node-postgres';
import type { Knex } from 'knex';
import pg from 'pg';
import type { DataSource } from 'typeorm';

import { type Lease, Leases, Lost, NotAcquired, type Options } from 'pg-lease';
import { freeAll, lose } from 'pg-lease/testing';

import { prisma8Of } from './prisma8.mjs';

const pool = new pg.Pool();
const leases = new Leases({ connectionString: process.env.DATABASE_URL, log: (line: string) => console.error(line) });
const options: Options = { ttl: 10_000, wait: Infinity, signal: AbortSignal.timeout(60_000) };

async function write(lease: Lease): Promise<void> {
  const db = await pool.connect();
  await db.query('BEGIN');
  await lease.fence(db);
  await db.query('INSERT INTO written VALUES ($1)', [lease.token satisfies string]);
  await db.query('COMMIT');
  db.release();
  await fetch('http://localhost', { signal: lease.signal });
  await lease.setNote(pool, 'done');
  console.log((await lease.handOver(pool)) satisfies boolean, await lease.handOver(db, 'node-b'));
  // @ts-expect-error: each statement of a pool is a transaction
  await lease.fence(pool);
}

try {
  const ran: boolean = await leases.run('invoices', options, write);
  console.log(ran);
  await leases.run(['invoices', 'payments'], options, (lease) =>
    console.log(lease.tokens.get('payments') satisfies string | undefined),
  );
} catch (error) {
  if (error instanceof Lost || error instanceof NotAcquired) console.error(error.message);
  if (error instanceof NotAcquired) console.error(error.recoveryEnd?.toISOString());
}
// @ts-expect-error: times are numbers
await leases.run('invoices', { ttl: '30 s' }, write);
await leases.schedule('invoices', { oncePer: '1 hour', attempts: 3, retryAfter: 60_000, within: '30 min' }, write);
// @ts-expect-error: attempts is required
await leases.schedule('invoices', { oncePer: '1 hour' }, write);
// @ts-expect-error: a schedule does not wait
await leases.schedule('invoices', { oncePer: '1 hour', attempts: 3, wait: 1000 }, write);
console.log((await leases.releaseAll('node-b')) satisfies string[]);
await leases.end();

declare const knex: Knex, drizzle: NodePgDatabase, typeorm: DataSource;
const prisma8 = prisma8Of(pool);
await new Leases(pool, { waits: 4 }).run(new Set(['invoices']), async (lease) => {
  await knex.transaction((transaction) => lease.fence(transaction));
  await drizzle.transaction((transaction) => lease.fence(transaction));
  await typeorm.transaction((manager) => lease.finish(manager));
  await lease.fence(typeorm.createQueryRunner());
  await prisma8.transaction(async (transaction) => {
    await lease.fence(transaction);
    await lease.setNote(transaction, 'done');
    await lease.finish(transaction);
  });
  for (const db of [knex, drizzle, typeorm, prisma8]) await lease.setNote(db, 'done');
  await lease.handOver(prisma8);
  // @ts-expect-error: no transaction
  await lease.fence(prisma8);
  // @ts-expect-error: no transaction
  await lease.fence(typeorm);
  await lease.release();
});
{
  const observed = new Leases(pool, { onEvent: ({ kind, latency }) => console.log(kind, latency) });
  await using lease = await observed.acquireOrThrow('a', { wait: 0 });
  console.log(lease.token, (await leases.acquire('b')).token);
  const maybe = await leases.acquire('c', { wait: 0 });
  // @ts-expect-error: it may be null
  console.log(maybe.token);
}
await freeAll(new Leases(() => new pg.Client()));
lose(new Leases(pool.options), 'invoices');
await leases.close();
