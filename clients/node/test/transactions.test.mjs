// A fence comes first in its transaction. A release waits for that transaction, not for its client.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';

import { Lost } from 'pg-lease';
import { lose } from 'pg-lease/testing';

import { breakLease, database, leases, open, pool, sql, state, until } from './server.mjs';

const FENCE_TIME = 190; // for which a release awaits the fence of another session

const serverLog = () => readFileSync(process.env.LEASE_LOG, 'utf8');
const write = (client, name) => client.query('INSERT INTO queued VALUES ($1)', [name]);
const commitNow = (client) => client.query('COMMIT');
const commitLater = (client) => Promise.resolve(client).then(commitNow);
const countWrites = (name) => sql('SELECT count(*) FROM queued WHERE name = $1', name);

await sql('CREATE TABLE IF NOT EXISTS queued (name text)');

/** Returns a client of the pool in a transaction. */
async function begin(t) {
  const client = await pool.connect();
  t.after(() => client.release(true));
  await client.query('BEGIN');
  return client;
}

/** Returns a client in pipeline mode, in a transaction. */
async function beginPipeline(t) {
  const client = await new pg.Client({ database, pipeline: true }).connect();
  t.after(() => client.end());
  await client.query('BEGIN');
  return client;
}

/** Runs a job that is told to stop before its callback starts, and expects run() to reject for that reason. */
async function runInterrupted(t, name, cause, callback) {
  const [own] = open(t, { database });
  const stop = new AbortController();
  const run = own.run(name, { once: 'key', signal: stop.signal }, async (lease) => {
    if (cause === 'an abort') stop.abort();
    else await own.close();
    await callback(lease);
  });
  await assert.rejects(run, cause === 'an abort' ? { name: 'AbortError' } : Lost);
}

/** Ends the transaction, and begins another one, as the next user of the pool would. */
async function reuse(client, end) {
  await client.query(end);
  await client.query('BEGIN');
}

for (const call of ['fence', 'finish'])
  for (const cause of ['an unnoticed loss', 'a known loss', 'an unnoticed loss and an abort'])
    test(`a write queued behind ${call}() does not commit after ${cause}`, async (t) => {
      const name = `queued ${call} after ${cause}`;
      const stop = new AbortController();
      const client = await begin(t);
      const run = leases.run(name, { once: 'key', signal: stop.signal }, async (lease) => {
        await breakLease(name);
        if (cause === 'a known loss') lose(leases, name);
        if (cause.endsWith('abort')) stop.abort();
        await Promise.all([lease[call](client), write(client, name), client.query('COMMIT')]);
      });
      await assert.rejects(run, cause.endsWith('abort') ? { name: 'AbortError' } : Lost);
      await client.query('SELECT');
      assert.equal(await countWrites(name), '0');
    });

for (const cause of ['an abort', 'close()']) {
  for (const [kind, start] of Object.entries({ transaction: begin, pipeline: beginPipeline }))
    test(`a ${kind} can still commit after finish() has rejected because of ${cause}`, async (t) => {
      const name = `${kind} interrupted by ${cause}`;
      const client = await start(t);
      await runInterrupted(t, name, cause, async (lease) => {
        await write(client, name);
        await lease.finish(client).finally(() => client.query('COMMIT'));
      });
      assert.equal(await countWrites(name), '1');
      assert.notEqual(await sql('SELECT state FROM lease_runs WHERE name = $1', name), 'succeeded');
    });

  for (const [kind, commit] of Object.entries({ 'a COMMIT': commitNow, 'a lazy COMMIT': commitLater }))
    test(`a job that pipelines finish() and ${kind} writes once if it is retried after ${cause}`, async (t) => {
      const name = `${kind} retried after ${cause}`;
      const client = await beginPipeline(t);
      const job = (lease) => Promise.all([write(client, name), lease.finish(client), commit(client)]);
      await runInterrupted(t, name, cause, job);
      await client.query('BEGIN');
      assert.equal(await leases.run(name, { once: 'key', attempts: 2, wait: Infinity }, job), true);
      assert.equal(await countWrites(name), '1');
    });
}

for (const [kind, commit] of Object.entries({ 'a COMMIT': commitNow, 'a lazy COMMIT': commitLater }))
  test(`finish() rejects after a loss although its pipeline hangs, and ${kind} behind it writes nothing`, async (t) => {
    const name = `${kind} in a hanging pipeline`;
    const client = await beginPipeline(t);
    let outcome;
    const run = leases.run(name, { once: 'key' }, async (lease) => {
      await write(client, name);
      client.connection.stream.cork();
      lose(leases, name); // The server still has the lease, so the fence alone would let the COMMIT pass.
      const rejection = lease.finish(client).catch((error) => error);
      const committed = commit(client);
      // Timers fire in order, so the speed of the machine does not matter.
      outcome = await Promise.race([rejection, setTimeout(200, 'finish() hangs')]);
      client.connection.stream.uncork();
      await committed;
    });
    await assert.rejects(run, Lost);
    assert.ok(outcome instanceof Lost, outcome);
    assert.equal(await countWrites(name), '0');
    assert.notEqual(await sql('SELECT state FROM lease_runs WHERE name = $1', name), 'succeeded');
  });

for (const cause of ['an abort', 'close()'])
  test(`a slow write that is in flight when finish() rejects because of ${cause} does not commit`, async (t) => {
    const name = `slow write before ${cause}`;
    const [blocker, client] = [await begin(t), await beginPipeline(t)];
    await blocker.query('LOCK queued');
    await runInterrupted(t, name, cause, async (lease) => {
      const written = write(client, name);
      const finished = lease.finish(client).finally(() => blocker.query('COMMIT'));
      await Promise.allSettled([finished, written.then(() => client.query('COMMIT'))]);
      await finished;
    });
    assert.equal(await countWrites(name), '0');
  });

test('a slow write does not commit although an earlier statement returned just before finish() rejected', async (t) => {
  const name = 'second in flight';
  const [blocker, client] = [await begin(t), await beginPipeline(t)];
  await blocker.query('LOCK queued');
  await runInterrupted(t, name, 'an abort', async (lease) => {
    const [earlier, written] = [client.query('SELECT'), write(client, name)];
    await earlier;
    await lease.finish(client).finally(() => Promise.all([blocker.query('COMMIT'), written]));
  });
  await client.query('COMMIT');
  assert.equal(await countWrites(name), '0');
});

test('a pipeline with nothing in flight can still commit after finish() has rejected during a hang', async (t) => {
  const name = 'idle before a hang';
  const client = await beginPipeline(t);
  await runInterrupted(t, name, 'an abort', async (lease) => {
    await write(client, name);
    client.connection.stream.cork();
    await lease.finish(client).finally(() => {
      client.connection.stream.uncork();
      return client.query('COMMIT'); // After the job, the release could overtake the queued fence, and fail it.
    });
  });
  assert.equal(await countWrites(name), '1');
});

test('a release knows of a fence that was queued after an abort, and logs no error on the server', async (t) => {
  const client = await begin(t);
  const stop = new AbortController();
  const before = serverLog().length;
  const run = leases.run('fenced after an abort', { signal: stop.signal }, async (lease) => {
    stop.abort();
    await lease.fence(client).finally(() => client.query('SELECT'));
  });
  await assert.rejects(run, { name: 'AbortError' });
  await client.query('ROLLBACK');
  await until("SELECT state = 'free' FROM leases WHERE name = 'fenced after an abort'");
  assert.doesNotMatch(serverLog().slice(before), /ERROR:/);
});

test('a failed run can be repeated at once, although the client of finish() has a new transaction', async (t) => {
  const client = await begin(t);
  const options = { once: 'key', attempts: 2 };
  const failed = leases.run('retried', options, async (lease) => {
    await lease.finish(client);
    await reuse(client, 'ROLLBACK');
    throw new RangeError();
  });
  await assert.rejects(failed, RangeError);
  assert.equal(await sql("SELECT state FROM lease_runs WHERE name = 'retried'"), 'failed');
  assert.equal(await leases.run('retried', options, () => {}), true);
});

test('a later transaction of the client does not keep a release from awaiting another fence', async (t) => {
  const [client, other] = [await begin(t), await begin(t)];
  const lease = await leases.acquire('fenced twice');
  await lease.fence(client);
  await reuse(client, 'COMMIT');
  await other.query('SELECT lease_fence($1, $2)', [lease.name, lease.token]);
  const began = performance.now();
  await lease.release();
  assert.ok(performance.now() - began > FENCE_TIME);
  await other.query('COMMIT');
});

test('a later transaction of the client does not keep a release from awaiting a slow answer', async (t) => {
  const client = await begin(t);
  let socket;
  const [own] = open(t, { database, stream: () => (socket = new Socket()) });
  const lease = await own.acquire('slow', { ttl: 600_000 });
  await lease.fence(client);
  await reuse(client, 'COMMIT');
  socket.pause();
  const released = lease.release();
  const first = await Promise.race([released, setTimeout(2 * FENCE_TIME, 'the pause')]);
  socket.resume();
  await released;
  assert.equal(first, 'the pause');
  assert.equal(await state('slow'), 'free, released');
});

test('a commit in the middle of the release of two names is no loss', async (t) => {
  const client = await begin(t);
  const transaction = { isTransactionActive: true, query: async () => [] }; // as in TypeORM
  const commitIfHalfReleased = (response) => {
    if (!response.includes('NULL,1')) return;
    transaction.isTransactionActive = false;
    client.query('COMMIT');
  };
  const [own] = open(t, { database, stream: () => new Socket().on('data', commitIfHalfReleased) });
  const lease = await own.acquire(['early', 'late']);
  await lease.fence(transaction);
  await client.query("SELECT lease_fence(name, token) FROM leases WHERE name = 'early'");
  await lease.release();
  assert.equal(transaction.isTransactionActive, false);
  await until("SELECT state = 'free' FROM leases WHERE name = 'early'");
});

test('many fences in one transaction add one listener to the client, until it ends', async (t) => {
  const client = await begin(t);
  const listeners = () => client.connection.listenerCount('readyForQuery');
  const before = listeners();
  for (const name of ['first', 'second']) await leases.run(name, (lease) => lease.fence(client));
  assert.equal(listeners(), before + 1);
  await client.query('COMMIT');
  assert.equal(listeners(), before);
});

test('an error after a savepoint keeps the fence, and the release behind it logs no error on the server', async (t) => {
  const client = await begin(t);
  const lease = await leases.acquire('aborted');
  await lease.fence(client);
  await client.query('SAVEPOINT work');
  await assert.rejects(client.query('SELECT 1 / 0'));
  const before = serverLog().length;
  await lease.release();
  assert.equal(await sql("SELECT state FROM leases WHERE name = 'aborted'"), 'held');
  await client.query('ROLLBACK');
  await until("SELECT state = 'free' FROM leases WHERE name = 'aborted'");
  assert.doesNotMatch(serverLog().slice(before), /ERROR:/);
});

for (const [kind, names] of Object.entries({ 'one lease': ['outlived'], 'a list': ['outlived 1', 'outlived 2'] }))
  for (const isVisible of [true, false])
    test(`${kind} is renewed until a ${isVisible ? 'visible' : 'hidden'} fenced transaction ends`, async (t) => {
      const kinds = [];
      const onEvent = ({ kind, name }) => name === names[0] && kinds.push(kind);
      const [own, lines] = open(t, { database }, { onEvent });
      const client = await begin(t);
      const transaction = isVisible ? client : { query: (text, values) => client.query(text, values) };
      await own.run(names, { ttl: 2000 }, (lease) => lease.fence(transaction));
      await until(`SELECT bool_and(renewed_at > acquired_at + '2 s') FROM leases WHERE name = ANY ('{${names}}')`);
      await client.query('COMMIT');
      await own.end();
      for (const name of names) assert.equal(await state(name), 'free, released');
      assert.match(kinds.join(' '), /^grant( renewal)+ release$/);
      assert.deepEqual(lines, []);
    });

test('only a transaction that still keeps a released lease after 10 s gets a warning', async (t) => {
  const [stuck, committed, hidden] = [await begin(t), await begin(t), await begin(t)];
  const [own, lines] = open(t, { database });
  const [other, otherLines] = open(t, { database });
  await other.run('hidden', { ttl: 6000 }, (lease) => lease.fence({ query: (...all) => hidden.query(...all) }));
  await own.run('committed', (lease) => lease.fence(committed));
  await reuse(committed, 'COMMIT');
  const began = performance.now();
  await own.run('kept', (lease) => lease.fence(stuck));
  const again = own.run('kept', { wait: Infinity }, () => {});
  const signal = AbortSignal.timeout(60_000);
  while (lines.length === 0 || otherLines.length === 0) await setTimeout(10, undefined, { signal });
  assert.ok(performance.now() - began > 9900);
  assert.match(otherLines.join(), /^possible deadlock: .* lease "hidden"/);
  await stuck.query('COMMIT');
  assert.equal(await again, true);
  assert.equal(lines.length, 1);
  assert.equal(
    lines[0],
    'possible deadlock: an open fenced transaction still holds lease "kept", 10 s after the release began; ' +
      'commit it or roll it back; ' +
      'if that transaction needs another lease, acquire all the leases in one call, with a list of names',
  );
});
