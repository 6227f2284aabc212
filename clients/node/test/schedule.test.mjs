// The arguments of schedule(), and how it ends. The scenarios of clients/conformance test when its job runs.
import assert from 'node:assert/strict';
import { getEventListeners, once } from 'node:events';
import { test } from 'node:test';

import { database, db, fail, leases, open, sql, state, until } from './server.mjs';

/** This period does not end during a test. */
const rarely = { oncePer: '100 years', zone: 'UTC', attempts: 2 };

const outcomeOf = (name) => sql("SELECT concat_ws(': ', state, detail) FROM lease_runs WHERE name = $1", name);
const hasState = (name, wanted) => until(`SELECT state = '${wanted}' FROM lease_runs WHERE name = '${name}'`);

test('schedule() rejects bad arguments before it connects', async (t) => {
  const [own] = open(t, fail);
  const cases = [
    [undefined, /the options must be an object/],
    [{ attempts: 1 }, /needs the option oncePer/],
    [{ oncePer: 1000 }, /needs the option attempts/],
    [{ once_per: 1000, attempts: 1 }, /write oncePer/],
    [{ ...rarely, attempts: 0 }, /attempts must be/],
    [{ ...rarely, ttl: 30 }, /ttl must be/],
    [{ ...rarely, retryAfter: '5' }, /retryAfter must be/],
    [{ ...rarely, within: Infinity }, /within must be/],
    [{ ...rarely, signal: new AbortController() }, /signal must be/],
    ...['wait', 'keep', 'once'].map((key) => [{ ...rarely, [key]: 1 }, new RegExp(`has no option ${key}`)]),
  ];
  for (const [options, message] of cases) await assert.rejects(own.schedule('bad', options, fail), message);
  await assert.rejects(own.schedule(['a', 'b'], rarely, fail), /a single lease/);
  await assert.rejects(own.schedule('bad', rarely), /the callback must be/);
  await own.close();
  await assert.rejects(own.schedule('bad', rarely, fail), /closed/);
});

test('schedule() rejects a password that has never worked', async (t) => {
  const [own] = open(t, { database, user: 'secret', password: 'wrong' });
  await assert.rejects(own.schedule('no login', rarely, fail), { code: '28P01' });
});

test('a signal that is already aborted resolves the promise, and starts no job', async () => {
  await leases.schedule('never', { ...rarely, signal: AbortSignal.abort() }, fail);
  assert.equal(await outcomeOf('never'), undefined);
});

test('an abort reaches the job, and the promise resolves once the failure is recorded', async () => {
  const stop = new AbortController();
  await leases.schedule('aborted job', { ...rarely, signal: stop.signal }, (lease) => {
    stop.abort(new Error('shutting down'));
    lease.check();
  });
  assert.equal(await outcomeOf('aborted job'), 'failed: shutting down');
  assert.equal(await state('aborted job'), 'free, released');
  assert.deepEqual(getEventListeners(stop.signal, 'abort'), []);
});

test('a job that returns after an abort has failed, unless it has called finish()', async () => {
  for (const [name, outcome] of Object.entries({ stopped: 'failed: shutting down', finished: 'succeeded' })) {
    const stop = new AbortController();
    await leases.schedule(name, { ...rarely, signal: stop.signal }, async (lease) => {
      await db.query('BEGIN');
      if (name === 'finished') await lease.finish(db);
      await db.query('COMMIT');
      stop.abort(new Error('shutting down'));
    });
    assert.equal(await outcomeOf(name), outcome);
  }
});

test('a job that returns because of close() is recorded as failed before close() resolves', async (t) => {
  const [own] = open(t, { database });
  const { promise: hasStarted, resolve } = Promise.withResolvers();
  const schedule = own.schedule('closed job', rarely, ({ signal }) => {
    resolve();
    return once(signal, 'abort');
  });
  await hasStarted;
  await own.close();
  assert.equal(await outcomeOf('closed job'), 'failed: lost lease "closed job": the Leases object is closed');
  await schedule;
});

test('a schedule continues after end(), and logs a failure with its stack', async (t) => {
  const [own, lines] = open(t, { database });
  const schedule = own.schedule('ended', { ...rarely, retryAfter: '0.1 s' }, async function failsOnce(lease) {
    if (lease.runAttempt > 1) return;
    await own.end();
    throw new RangeError('too far');
  });
  await until("EXISTS (SELECT FROM lease_runs WHERE name = 'ended' AND state = 'succeeded')");
  await own.close();
  await schedule;
  assert.equal(lines.length, 1);
  assert.match(lines[0], /^attempt 1 of key ".+" of lease "ended" has failed: too far\nRangeError.*\n +at .*failsOnce/);
});

test("a schedule does not wait for a lock in the renewer's session", async (t) => {
  await sql('CREATE ROLE scheduler LOGIN CONNECTION LIMIT 1');
  const { promise: isRefused, resolve } = Promise.withResolvers();
  const log = (line) => line.startsWith('could not schedule') && resolve(line);
  const [own] = open(t, { database, user: 'scheduler' }, { log });
  await own.run('beside a schedule', async () => {
    await db.query('BEGIN; LOCK dist_lock_run');
    void own.schedule('locked out', rarely, () => {});
    const line = await isRefused;
    await db.query('COMMIT');
    assert.match(line, /lock timeout/);
    await hasState('locked out', 'succeeded');
  });
});
