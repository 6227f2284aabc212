// Calls in a recovery period. The scenarios of clients/conformance test run() after a real promotion.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import { promisify } from 'node:util';
import pg from 'pg';

import { fail, open, sql } from './server.mjs';

const database = 'recovering';
await sql(`CREATE DATABASE ${database}`);
const admin = await new pg.Client({ database }).connect();
after(() => admin.end());
await admin.query(readFileSync(new URL('../../../sql/lease-hosted-plain.sql', import.meta.url), 'utf8'));
await admin.query('SELECT lease_recovery_end()'); // This records the timeline.

const REASON = 'the server grants no leases for another \\d+ s, because it is recovering from a failover or crash';

/** Starts a period for new sessions, as the hosted script does when it finds a promotion. */
const startPeriod = (length) =>
  admin.query('UPDATE lease_internal.timeline SET grants_from = clock_timestamp() + $1', [length]);

const valueOf = async (text) => (await admin.query({ text, rowMode: 'array' })).rows[0][0];
const PERIODIC = { oncePer: '100 years', zone: 'UTC' };

test('acquireOrThrow() reports the period in its error, and acquire() once in the log', async (t) => {
  await startPeriod('10 min');
  const [own, lines] = open(t, { database });
  const error = await own.acquireOrThrow('job', { wait: 0 }).catch((error) => error);
  assert.equal(error.name, 'NotAcquired');
  assert.match(error.message, new RegExp(`^lease "job" was not acquired: ${REASON}$`));
  assert.ok(error.recoveryEnd instanceof Date);
  assert.ok(Math.abs(error.recoveryEnd - (await valueOf('SELECT grants_from FROM lease_internal.timeline'))) < 10_000);
  await assert.rejects(own.acquireOrThrow(['a', 'b'], { wait: 50 }), /leases "a", "b" were not acquired: the server/);
  assert.deepEqual(lines, []);
  assert.deepEqual(await Promise.all(['a', 'b'].map((name) => own.acquire(name, { wait: 0 }))), [null, null]);
  assert.match(lines.join('\n'), new RegExp(`^lease "a" was not acquired: ${REASON}$`));

  await startPeriod('5 min');
  assert.equal(await own.acquire('next period', { wait: 0 }), null);
  assert.equal(lines.length, 2);
});

test("run() rejects with the driver's error for an outage", async (t) => {
  await startPeriod('10 min');
  for (const options of [{}, { ...PERIODIC, wait: 50 }]) {
    const [own] = open(t, { database });
    const error = await own.run('job', options, fail).catch((error) => error);
    assert.ok(error instanceof pg.DatabaseError);
    assert.equal(error.code, '57P03');
    assert.match(error.message, new RegExp(`^lease "job" was not acquired: ${REASON}$`));
  }
});

test('a script whose job is delayed stays alive, and runs it', async () => {
  // The script starts the period itself, so that a slow start cannot miss it.
  const script = `const { Leases } = require('pg-lease');
    const db = new (require('pg').Client)();
    db.connect()
      .then(() => db.query("UPDATE lease_internal.timeline SET grants_from = clock_timestamp() + '2 s'"))
      .then(() => db.end())
      .then(() => new Leases().run('cron', ${JSON.stringify(PERIODIC)}, () => console.log('done')));`;
  const options = { cwd: new URL('..', import.meta.url), env: { ...process.env, PGDATABASE: database } };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--eval', script], options);
  assert.equal(stdout, 'done\n');
  assert.match(stderr, new RegExp(`^lease "cron" is delayed: ${REASON}\n$`));
});

test('a delay shortens keep, but not below five seconds', async (t) => {
  const [own] = open(t, { database });
  await startPeriod('3 s');
  await Promise.all([60_000, 5500, 2000].map((keep) => own.run(`keep ${keep}`, { ...PERIODIC, keep }, () => {})));
  const keptFor = (keep) =>
    valueOf(`SELECT date_part('epoch', expiry - acquired_at) FROM leases WHERE name = 'keep ${keep}'`);
  const long = await keptFor(60_000);
  assert.ok(long > 30 && long < 59.5, `${long} s`);
  assert.equal(await keptFor(5500), 5);
  assert.equal(await keptFor(2000), 2);
});
