// Leases that span calls, and the events.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { EventEmitter, once } from 'node:events';
import { test } from 'node:test';
import { inspect } from 'node:util';
import pg from 'pg';

import { Lost } from 'pg-lease';
import { lose } from 'pg-lease/testing';

import { breakLease, database, holdElsewhere, leases, open, queued, renewed, sql, state, until } from './server.mjs';

test('acquire() waits without limit, and holds the lease until release()', async () => {
  await holdElsewhere('spanning');
  assert.equal(await leases.acquire('spanning', { wait: 0 }), null);
  const waiting = leases.acquire('spanning', { ttl: 3000, keep: 600_000 });
  await queued('spanning');
  await breakLease('spanning');
  const lease = await waiting;
  await renewed('spanning');
  lease.check();
  await lease.release();
  assert.equal(await state('spanning'), 'cooling, released');
  await assert.rejects(
    leases.acquire('spanning', { once: 'key' }),
    /the options once and oncePer need run\(\), which records the job's outcome/,
  );
  await assert.rejects(leases.acquire('spanning', { signal: AbortSignal.timeout(10) }), { name: 'TimeoutError' });
});

test('acquireOrThrow() rejects where acquire() returns null, and waits without limit by default', async () => {
  await holdElsewhere('busy');
  await assert.rejects(leases.acquireOrThrow(['busy', 'idle'].values(), { wait: 0 }), {
    name: 'NotAcquired',
    message: 'not available: leases "busy", "idle" (query the view leases to see if it is held)',
  });
  const waiting = leases.acquireOrThrow('busy');
  await queued('busy');
  await breakLease('busy');
  await (await waiting).release();
  await assert.rejects(leases.acquireOrThrow('busy', { signal: AbortSignal.abort() }), { name: 'AbortError' });
});

/** Runs a block with "await using" in a process of its own, which an uncaught error ends. */
function runUsing(call) {
  const source = `import { Leases } from 'pg-lease';
    const leases = new Leases();
    {
      await using lease = await leases.${call};
      console.log('ran');
    }`;
  const options = { input: source, cwd: new URL('..', import.meta.url) };
  return spawnSync(process.execPath, ['--input-type=module'], { ...options, encoding: 'utf8' });
}

test('"await using" releases a lease that could have been null, and then throws', async () => {
  for (const names of ["'nullable'", "['nullable', 'nullable 2']"]) {
    const { stdout, stderr } = runUsing(`acquire(${names}, { wait: 500, ttl: 600_000 })`);
    assert.equal(stdout, 'ran\n');
    assert.match(stderr, /TypeError: .* use acquireOrThrow\(\)/);
    assert.equal(await state('nullable'), 'free, released');
  }
});

test('inspecting a lease does not release it', async () => {
  const lease = await leases.acquire('inspected', { wait: 0 });
  inspect(lease, { showHidden: true, getters: true });
  assert.equal(lease.lost, false);
  assert.equal(await leases.acquire('inspected', { wait: 0 }), null);
  assert.equal(typeof lease[Symbol.asyncDispose], 'function');
  await lease.release();
});

test('"await using" accepts the calls that never return null', async () => {
  for (const call of [
    "acquire('sure')",
    "acquire('sure', { wait: Infinity })",
    "acquireOrThrow('sure', { wait: 0 })",
  ]) {
    assert.equal(runUsing(call).stdout, 'ran\n');
    assert.equal(await state('sure'), 'free, released');
  }
});

test('an acquired lease that is lost expires, although its holder never releases it', async () => {
  const lease = await leases.acquire('forgotten', { ttl: 1000 });
  lose(leases, 'forgotten');
  await until("SELECT state <> 'held' FROM leases WHERE name = 'forgotten'");
  await assert.rejects(lease.release(), Lost);
});

test('close() tells the holder of an acquired lease, and waits for its release', async (t) => {
  const [own] = open(t, { database });
  const lease = await own.acquire('stopping');
  const released = once(lease.signal, 'abort').then(() => assert.rejects(lease.release(), /closed/));
  await own.close();
  assert.equal(await state('stopping'), 'free, released');
  await released;
});

test('close() takes no lease from a holder that does not release it, and says so', async (t) => {
  const [own, lines] = open(t, { database });
  const lease = await own.acquire('unreleased', { ttl: 600_000 });
  await own.close();
  assert.equal(lines.at(-1), 'lease "unreleased" was left to expire: call release() before close()');
  assert.equal(await sql("SELECT state FROM leases WHERE name = 'unreleased'"), 'held');
  await assert.rejects(lease.release(), Lost);
  assert.equal(await state('unreleased'), 'free, released');
});

test('an onEvent that blocks and fails costs no lease, and has one line in the log', async (t) => {
  const renewals = new EventEmitter();
  const onEvent = async ({ kind }) => {
    if (kind === 'renewal') renewals.emit('renewal');
    if (!isOver) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
    throw new Error('no figures');
  };
  let isOver = false;
  const [own, lines] = open(t, { database }, { onEvent });
  const names = Array.from({ length: 150 }, (_, i) => `slow ${i}`); // their grants take the function a whole ttl
  assert.equal(await own.run(names, { ttl: 3000 }, () => once(renewals, 'renewal')), true);
  isOver = true;
  assert.equal(lines[0], 'onEvent failed: no figures');
  assert.ok(lines.length <= 3);
});

test('the cleanup of an earlier attempt emits no release, even if it finishes after the grant', async (t) => {
  const events = [];
  let blockedReleases = 0;
  class Client extends pg.Client {
    query(statement, done) {
      if (events.length > 0 || !/release\w*\(/.test(statement.text)) return super.query(statement, done);
      blockedReleases++;
      return super.query('DO $$ BEGIN RAISE lock_not_available; END $$', done);
    }
  }
  const onEvent = ({ kind, name }) => name === 'left' && events.push(kind);
  const [own] = open(t, () => new Client({ database }), { onEvent });
  await holdElsewhere('left');
  const waiting = own.acquire(['left', 'right'], { ttl: 600_000 });
  await queued('left');
  // This leaves the wait in doubt, so the library releases both names before it queues again.
  await sql("SELECT pg_terminate_backend(pid, 60000) FROM lease_waiters WHERE name = 'left'");
  await queued('left');
  assert.ok(blockedReleases > 0);
  await breakLease('left');
  const lease = await waiting;
  await own.end(); // This waits for the cleanup and the events.
  events.push('still held');
  await lease.release();
  await own.end();
  assert.deepEqual(events, ['grant', 'still held', 'release']);
});
