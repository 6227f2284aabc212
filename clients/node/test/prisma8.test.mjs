// The library's statements keep their meaning as templates of Prisma 8. frameworks.test.mjs has the shared tests.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import pg from 'pg';

import { Lost } from 'pg-lease';

import { prisma8Of } from './prisma8.mjs';
import { breakLease, fail, leases, open, pool, sql } from './server.mjs';

const TEXTS = ["it's", '"', '$1', ' $2 ', 'a\\', '{a,b}', 'a, b', 'NULL', 'zäh 🔒'];
const prisma = prisma8Of(pool);

await sql('DROP TABLE IF EXISTS written; CREATE TABLE written (name text)');
const write = (transaction, name) =>
  transaction.execute(transaction.raw.sql`INSERT INTO written VALUES (${name})`.affectedCount().build());
const countWrites = (name) => sql('SELECT count(*)::int FROM written WHERE name = $1', name);

test('a name, a note and a successor stay text', async () => {
  for (const text of TEXTS) {
    const ran = await leases.run(text, { once: text }, async (lease) => {
      await prisma.transaction(async (transaction) => {
        await lease.fence(transaction);
        await lease.setNote(transaction, text);
        await lease.finish(transaction);
      });
      assert.equal(await sql('SELECT note FROM leases WHERE name = $1', text), text);
      assert.equal(await sql('SELECT state FROM lease_runs WHERE name = $1', text), 'succeeded');
      assert.equal(await lease.handOver(prisma, text), true);
    });
    assert.equal(ran, true);
    assert.equal(await sql('SELECT owner FROM leases WHERE name = $1', text), text);
    await breakLease(text);
  }
});

test('fence() and setNote() cover every name of a list', async () => {
  const run = leases.run(TEXTS, async (lease) => {
    const countNotes = () => sql('SELECT count(note)::int FROM leases WHERE owner = $1', lease.owner);
    await prisma.transaction((transaction) => lease.fence(transaction));
    await lease.setNote(prisma, 'NULL');
    assert.equal(await countNotes(), TEXTS.length);
    await lease.setNote(prisma, null);
    assert.equal(await countNotes(), 0);
    await breakLease(lease.names.at(-1));
    await prisma.transaction((transaction) => lease.fence(transaction));
  });
  await assert.rejects(run, (error) => error instanceof Lost && error.cause.code === 'LEASE');
});

for (const call of ['fence', 'finish'])
  test(`a refused ${call}() rolls the transaction back`, async () => {
    const name = `refused ${call}`;
    const run = leases.run(name, { once: 'key' }, async (lease) => {
      await breakLease(name);
      await prisma.transaction(async (transaction) => {
        await write(transaction, name);
        await lease[call](transaction);
      });
    });
    await assert.rejects(run, (error) => error instanceof Lost && error.cause.code === 'LEASE');
    assert.equal(await countWrites(name), 0);
  });

test('finish() counts only if its transaction commits', async () => {
  const options = { once: 'key', attempts: 3 };
  const attempt = (beforeCommit) =>
    leases.run('finished', options, (lease) =>
      prisma.transaction(async (transaction) => {
        await write(transaction, 'finished');
        await lease.finish(transaction);
        beforeCommit();
      }),
    );
  await assert.rejects(attempt(fail), assert.AssertionError);
  assert.equal(await attempt(() => {}), true);
  assert.equal(await attempt(fail), false);
  assert.equal(await countWrites('finished'), 1);
});

test('handOver() tells a refusal from a loss', async () => {
  const run = leases.run('no successor', async (lease) => {
    assert.equal(await lease.handOver(prisma), false);
    await breakLease('no successor');
    await lease.handOver(prisma);
  });
  await assert.rejects(run, /^Lost: .*it has expired, was broken/);
});

test('the name of the schema can look like a parameter', async (t) => {
  const database = 'odd_schema';
  const schema = `"it's ($1, "" $2"`;
  await sql(`CREATE DATABASE ${database}`);
  const [own] = open(t, { database });
  const ownPool = new pg.Pool({ database });
  t.after(() => ownPool.end());
  const script = readFileSync(new URL('../../../sql/lease-hosted-plain.sql', import.meta.url), 'utf8');
  await ownPool.query(`CREATE SCHEMA ${schema}; SET LOCAL search_path = ${schema}; ${script}`);
  const ownPrisma = prisma8Of(ownPool);
  await own.run('odd', { once: 'key' }, async (lease) => {
    await ownPrisma.transaction(async (transaction) => {
      await lease.fence(transaction);
      await lease.setNote(transaction, 'note');
      await lease.finish(transaction);
    });
    assert.equal(await lease.handOver(ownPrisma, 'next'), true);
  });
  assert.deepEqual((await ownPool.query(`SELECT owner FROM ${schema}.leases`)).rows, [{ owner: 'next' }]);
});
