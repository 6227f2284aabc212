// Runs the programs of examples/.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { Lost, NotAcquired } from 'pg-lease';

import { cancelOnLoss } from '../examples/cancel.mjs';
import { leadUntilRelieved } from '../examples/hand-over.mjs';
import { sendInvoices } from '../examples/invoices.mjs';
import { runForLeader } from '../examples/leader.mjs';
import { shipOrder } from '../examples/using.mts';
import { breakLease, db, fail, leases, pool, sql, state, until } from './server.mjs';

test('example: a job', async () => {
  const job = fileURLToPath(new URL('../examples/job.mjs', import.meta.url));
  assert.ok(readFileSync(job, 'utf8').trimEnd().split('\n').length <= 10, 'it has at most ten lines');
  const run = () => execFileSync(process.execPath, [job], { encoding: 'utf8' });
  assert.equal(run(), 'page 1\npage 2\npage 3\n');
  assert.equal(await state('report'), 'free, released');
  await leases.run('report', {}, () => assert.equal(run(), 'another process does the job\n'));
});

test('example: a lock', () => {
  const lock = fileURLToPath(new URL('../examples/lock.mjs', import.meta.url));
  assert.equal(execFileSync(process.execPath, [lock], { encoding: 'utf8' }), 'no other process works on order 42\n');
});

test('example: a block with "await using" runs only with the lease', async () => {
  await shipOrder(leases, () => assert.rejects(shipOrder(leases, fail), NotAcquired));
  assert.equal(await state('order-42'), 'free, released');
});

test('example: fenced writes', async () => {
  await sql('DROP TABLE IF EXISTS sent; CREATE TABLE sent (invoice int)');
  const send = (db, invoice) => db.query('INSERT INTO sent VALUES ($1)', [invoice]);
  await sendInvoices(leases, db, [1, 2, 3], send);
  assert.equal(await sql('SELECT count(*) FROM sent'), '3');
  const breaking = async (db, invoice) => {
    await send(db, invoice);
    void breakLease('invoices'); // waits for the end of this transaction
    await until("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'lease_break')");
  };
  await assert.rejects(sendInvoices(leases, db, [4, 5], breaking), Lost);
  assert.equal(await sql('SELECT count(*) FROM sent'), '4');
});

test('example: a leader', async (t) => {
  let terms = 0;
  const lead = async (signal) => {
    if (++terms === 1) await breakLease('leader');
    else process.kill(process.pid, 'SIGTERM');
    await setTimeout(60_000, undefined, { signal });
  };
  const warnings = [];
  t.mock.method(console, 'warn', (line) => warnings.push(line));
  await runForLeader(leases, lead);
  assert.equal(terms, 2);
  assert.deepEqual(warnings, ['lost lease "leader": it has expired or was broken']);
  assert.equal(await state('leader'), 'free, released');
});

test('example: a hot reload', async () => {
  const loops = [];
  const load = async (version) => {
    const { restartLeader } = await import(`../examples/hot-reload.mjs?${version}`);
    return new Promise((isLeading) => {
      const lead = (signal) => {
        isLeading(signal);
        return setTimeout(60_000, undefined, { signal });
      };
      loops.push(restartLeader(lead));
    });
  };
  const first = await load(1);
  const kept = globalThis.leases;
  const second = await load(2);
  assert.deepEqual([first.aborted, second.aborted], [true, false]);
  assert.equal(globalThis.leases, kept);
  globalThis.stopLeader.abort();
  await Promise.all(loops);
  await kept.close();
});

test('example: several leases', async () => {
  const transfer = async (lease) => {
    assert.equal(
      await sql("SELECT string_agg(name, ' ' ORDER BY name) FROM leases WHERE owner = $1", lease.owner),
      'account-17 account-42',
    );
  };
  await leases.run(['account-17', 'account-42'], { ttl: 30_000 }, transfer);
  assert.equal(await state('account-42'), 'free, released');
});

test('example: a long statement', async () => {
  const work = leases.run('long', { ttl: 6000 }, async (lease) => {
    await cancelOnLoss(lease, db, pool);
    void until("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep')").then(() => breakLease('long'));
    await db.query('SELECT pg_sleep(20)');
    assert.fail('the statement was not cancelled');
  });
  await assert.rejects(work, Lost);
});

test('example: a hand-over', async () => {
  const successors = [];
  const nextStep = async () => {
    successors.push(leases.run('leader', { wait: Infinity }, () => {}));
    await until("EXISTS (SELECT FROM lease_waiters WHERE name = 'leader')");
  };
  await leadUntilRelieved(leases, db, AbortSignal.abort(), nextStep);
  assert.deepEqual(await Promise.all(successors), [true]);
});
