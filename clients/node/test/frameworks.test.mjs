// The library beside Knex, Drizzle, TypeORM, Prisma, Jest and the oldest pg that it supports.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { PrismaPg } from '@prisma/adapter-pg';
import axios from 'axios';
import { sql as drizzleSql } from 'drizzle-orm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { drizzle as drizzleOnPostgresJs } from 'drizzle-orm/postgres-js';
import makeKnex from 'knex';
import pg from 'pg';
import oldPg from 'pg-oldest';
import postgres from 'postgres';
import { DataSource } from 'typeorm';

import { Leases, Lost } from 'pg-lease';
import { lose } from 'pg-lease/testing';

import { billDaily } from '../examples/daily.mjs';
import { prisma8Of } from './prisma8.mjs';
import {
  breakLease,
  database,
  db,
  fail,
  holdElsewhere,
  leases,
  open,
  pool,
  queued,
  renewed,
  sql,
  state,
  until,
} from './server.mjs';

const node = (...words) =>
  execFileSync(process.execPath, words, {
    cwd: new URL('..', import.meta.url),
    // Prisma then neither looks for updates nor downloads its engine for migrations.
    env: { ...process.env, CHECKPOINT_DISABLE: '1', PRISMA_SCHEMA_ENGINE_BINARY: process.execPath },
    stdio: 'pipe',
    timeout: 120_000,
  });

node('node_modules/prisma/build/index.js', 'generate', '--schema=test/schema.prisma');
const { PrismaClient } = await import('@prisma/client');
const prisma = new PrismaClient({ adapter: new PrismaPg({ database }) });
const prisma8 = prisma8Of(pool);
const prisma8WithCursors = prisma8Of(pool, { cursor: {} });
const knex = makeKnex({ client: 'pg', connection: { database } });
const orm = drizzle(pool);
const ormOnPostgresJs = drizzleOnPostgresJs(postgres({ database }));
const typeorm = await new DataSource({ type: 'postgres', database }).initialize();
const oldPool = new oldPg.Pool({ database });
after(() => Promise.all([knex.destroy(), typeorm.destroy(), prisma.$disconnect(), oldPool.end()]));
after(() => ormOnPostgresJs.$client.end());

const wrap = (client) => ({ query: (text, values) => client.query(text, values) });
const query = (client, text) => client.query(text);
const executePrisma8 = (client, text) => client.execute(client.raw.sql([text]).affectedCount().build());

async function inTransaction(from, action) {
  const client = await from.connect();
  await client.query('BEGIN');
  try {
    return await action(client);
  } finally {
    await client.query('COMMIT');
    client.release();
  }
}

const frameworks = {
  Knex: [knex, (action) => knex.transaction(action), (client, text) => client.raw(text)],
  Drizzle: [orm, (action) => orm.transaction(action), (client, text) => client.execute(text)],
  TypeORM: [typeorm, (action) => typeorm.transaction(action), query],
  'Prisma 7': [prisma, (action) => prisma.$transaction(action), (client, text) => client.$executeRawUnsafe(text)],
  'Prisma 8': [prisma8, (action) => prisma8.transaction(action), executePrisma8],
  'Prisma 8 with cursors': [prisma8WithCursors, (action) => prisma8WithCursors.transaction(action), executePrisma8],
  'pg 8.8': [oldPool, (action) => inTransaction(oldPool, action), query],
  'a wrapper of pg': [wrap(pool), (action) => inTransaction(pool, (client) => action(wrap(client))), query],
};

for (const [name, [main, transact, execute]] of Object.entries(frameworks)) {
  test(`${name}: a lease inside the transaction that it fences is free only after the commit`, async () => {
    await transact(async (transaction) => {
      assert.equal(await leases.run(name, { ttl: 600_000 }, (lease) => lease.fence(transaction)), true);
      assert.equal(await leases.run(name, fail), false);
    });
    await until(`SELECT state = 'free' FROM leases WHERE name = '${name}'`);
  });

  test(`${name}: fence() refuses the main object, and a transaction that has ended`, async () => {
    const [ended] = await transact(async (transaction) => [transaction]);
    const ran = await leases.run(name, async (lease) => {
      await assert.rejects(lease.fence(ended), /transaction|already released/);
      await assert.rejects(lease.fence(main), /needs a client in a transaction/);
    });
    assert.equal(ran, true);
  });

  test(`${name}: fence() and setNote() report a broken lease as Lost`, async () => {
    const fenced = leases.run(name, async (lease) => {
      await breakLease(name);
      await transact((transaction) => lease.fence(transaction));
    });
    await assert.rejects(fenced, (error) => error instanceof Lost && /broken/.test(error.cause.detail));
    const noted = leases.run(name, async (lease) => {
      await lease.setNote(main, 'why?');
      assert.equal(await sql('SELECT note FROM leases WHERE name = $1', name), 'why?');
      await breakLease(name);
      await assert.rejects(lease.setNote(main, null), Lost);
    });
    await assert.rejects(noted, Lost);
  });

  test(`${name}: the error of a fence in SQL comes through, and is a Lost only if the lease is lost`, async () => {
    for (const isBroken of [true, false]) {
      let thrown;
      const run = leases.run(name, async (lease) => {
        if (isBroken) await breakLease(name);
        const text = `SELECT lease_fence('${isBroken ? name : 'another'}', ${lease.token})`;
        thrown = await transact((transaction) => execute(transaction, text)).catch((error) => error);
        throw thrown;
      });
      await assert.rejects(run, (error) => error === thrown && error instanceof Lost === isBroken);
      assert.equal(thrown.meta?.driverAdapterError.cause.code ?? thrown.code ?? thrown.cause.code, 'LEASE');
    }
  });

  test(`${name}: a statement that the loss cancels is a Lost`, async () => {
    const run = leases.run(name, async () => {
      lose(leases, name);
      await execute(main, 'SELECT pg_cancel_backend(pg_backend_pid()), pg_sleep(60)');
    });
    await assert.rejects(run, Lost);
  });

  test(`${name}: handOver() works only outside a transaction`, async () => {
    await leases.run(name, async (lease) => {
      await transact((transaction) => assert.rejects(lease.handOver(transaction, 'next'), /outside of a transaction/));
      assert.equal(await lease.handOver(main, 'next'), true);
    });
    assert.equal(await sql('SELECT owner FROM leases WHERE name = $1', name), 'next');
  });
}

for (const name of ['Knex', 'Drizzle', 'TypeORM'])
  test(`${name}: a release beside the caller's open transaction causes no error in the server's log`, async () => {
    const [, transact] = frameworks[name];
    const countErrors = () => readFileSync(process.env.LEASE_LOG, 'utf8').split('ERROR:').length;
    const before = countErrors();
    await transact((transaction) => leases.run(`quiet ${name}`, { ttl: 600_000 }, (lease) => lease.fence(transaction)));
    await until(`SELECT state = 'free' FROM leases WHERE name = 'quiet ${name}'`);
    assert.equal(countErrors(), before);
  });

test('Drizzle on postgres.js: the error says that Drizzle needs pg', async () => {
  const expected = { name: 'TypeError', message: /Drizzle needs pg, not postgres\.js/ };
  const run = leases.run('postgres.js', { once: 'rejected' }, async (lease) => {
    await assert.rejects(lease.setNote(ormOnPostgresJs, 'note'), expected);
    await ormOnPostgresJs.transaction((transaction) => assert.rejects(lease.fence(transaction), expected));
    await ormOnPostgresJs.transaction((transaction) => lease.finish(transaction));
  });
  await assert.rejects(run, expected);
});

test('Drizzle on postgres.js: lease_run_finish in SQL counts only with its commit', async () => {
  const run = (beforeCommit) =>
    leases.run('finish in SQL', { once: 'key', attempts: 3 }, ({ name, token }) =>
      ormOnPostgresJs.transaction(async (transaction) => {
        await transaction.execute(drizzleSql`SELECT lease_fence(${name}, ${token})`);
        await transaction.execute(drizzleSql`SELECT lease_run_finish(${name}, ${token})`);
        beforeCommit?.(transaction);
      }),
    );
  await assert.rejects(
    run((transaction) => transaction.rollback()),
    /Rollback/,
  );
  assert.equal(await run(), true);
  assert.equal(await run(fail), false);
});

test('a later transaction of the same client does not end the call before its release', async () => {
  await leases.run('reused client', async (lease) => {
    await db.query('BEGIN');
    await lease.fence(db);
    await db.query('COMMIT; BEGIN');
  });
  await db.query('COMMIT');
  assert.equal(await state('reused client'), 'free, released');
});

test('fence() refuses a wrapper that gives each statement a transaction', async () => {
  const wrapper = { query: (text, values) => inTransaction(pool, (client) => client.query(text, values)) };
  assert.ok(
    await leases.run('wrapped', (lease) => assert.rejects(lease.fence(wrapper), /needs a client in a transaction/)),
  );
});

test('a connection or request that ends is a Lost only after a loss, and keeps its error', async () => {
  const steps = {
    terminated: (client) => client.query('SELECT pg_terminate_backend(pg_backend_pid())'),
    ended: (client) => Promise.all([client.query('SELECT pg_sleep(1)'), client.end()]),
    closed: (client) => client.end().then(() => client.query('SELECT')),
    aborted: (client) => client.query('BEGIN; SELECT 1 / 0').catch(() => client.query('SELECT')),
    axios: (client) => axios.get(`http://${client.host}:${client.port}`, { signal: AbortSignal.abort() }),
    mistake: (client) => client.query('SELECT 1 / 0'),
  };
  for (const [name, step] of Object.entries(steps))
    for (const isLost of [true, false]) {
      const client = await new pg.Client({ database }).on('error', () => {}).connect();
      let thrown;
      const run = leases.run(name, async () => {
        if (isLost) lose(leases, name);
        thrown = await step(client).catch((error) => error);
        throw thrown;
      });
      await assert.rejects(run, (error) => error === thrown);
      assert.equal(thrown instanceof Lost, isLost && name !== 'mistake', name);
      await client.end();
    }
});

test('an ORM or a client is not mistaken for settings', () => {
  for (const wrong of [knex, orm, typeorm, prisma, prisma8, db, Promise.resolve({})])
    assert.throws(() => new Leases(wrong), TypeError);
});

test('the library takes, awaits and renews a lease through pg 8.8', async (t) => {
  const [own, lines] = open(t, () => new oldPg.Client({ database }));
  await holdElsewhere('old');
  const run = own.run('old', { ttl: 6000, wait: Infinity }, () => renewed('old'));
  await queued('old');
  await breakLease('old');
  assert.equal(await run, true);
  assert.deepEqual(lines, []);
});

test('example: the daily bill commits together with its success', async () => {
  await sql('DROP TABLE IF EXISTS bills; CREATE TABLE bills (day text)');
  const stop = new AbortController();
  const schedules = [1, 2].map(() => billDaily(leases, knex, stop.signal));
  await until('EXISTS (SELECT FROM bills)');
  stop.abort();
  await Promise.all(schedules);
  assert.equal(await sql('SELECT count(*) = count(DISTINCT day) FROM bills'), true);
  assert.equal(
    await sql("SELECT bool_and(state = 'succeeded') FROM lease_runs JOIN bills ON key = day WHERE detail IS NULL"),
    true,
  );
});

test('Jest loads the library by require(), and exits by itself', () => {
  const jest = ['node_modules/jest/bin/jest.js', '--runInBand', '--json', '--testTimeout=60000', 'application.spec'];
  const report = node(...jest);
  assert.equal(JSON.parse(report).numPassedTests, 4);
});
