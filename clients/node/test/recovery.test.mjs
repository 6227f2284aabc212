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

test('calls that do not wait name the period, in their error or once in the log', async (t) => {
  await startPeriod('10 min');
  const [own, lines] = open(t, { database });
  await assert.rejects(own.acquireOrThrow('job', { wait: 0 }), {
    name: 'NotAcquired',
    message: new RegExp(`^lease "job" was not acquired: ${REASON}$`),
  });
  await assert.rejects(own.acquireOrThrow(['a', 'b'], { wait: 50 }), /leases "a", "b" were not acquired: the server/);
  assert.deepEqual(lines, []);
  assert.deepEqual(await Promise.all(['a', 'b'].map((name) => own.acquire(name, { wait: 0 }))), [null, null]);
  assert.equal(await own.run('c', { wait: 50 }, fail), false);
  assert.match(lines.join('\n'), new RegExp(`^lease "a" was not acquired: ${REASON}$`));

  await startPeriod('20 min');
  assert.equal(await own.acquire('next period', { wait: 0 }), null);
  assert.equal(lines.length, 2);
});

test('a script whose job is delayed stays alive, and runs it', async () => {
  // The script starts the period itself, so that a slow start cannot miss it.
  const script = `const { Leases } = require('pg-lease');
    const db = new (require('pg').Client)();
    db.connect()
      .then(() => db.query("UPDATE lease_internal.timeline SET grants_from = clock_timestamp() + '2 s'"))
      .then(() => db.end())
      .then(() => new Leases().run('cron', { ttl: 3000 }, () => console.log('done')));`;
  const options = { cwd: new URL('..', import.meta.url), env: { ...process.env, PGDATABASE: database } };
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--eval', script], options);
  assert.equal(stdout, 'done\n');
  assert.match(stderr, new RegExp(`^lease "cron" is delayed: ${REASON}\n$`));
});

test('a delayed job that is aborted just after its grant uses neither an attempt nor its keep', async (t) => {
  await startPeriod('2 s');
  const stop = new AbortController();
  const [own] = open(t, { database }, { onEvent: () => stop.abort() });
  const options = { once: 'key', keep: 600_000 };
  await assert.rejects(own.run('paused', { ...options, signal: stop.signal }, fail), { name: 'AbortError' });
  assert.equal(await own.run('paused', options, () => {}), true);
});
