// The arguments of run(), and work that blocks, nests, releases early or is done once.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { Socket } from 'node:net';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import pg from 'pg';

import { Leases, Lost } from 'pg-lease';
import { freeAll, lose } from 'pg-lease/testing';

import { breakLease, database, db, fail, leases, needsExtension, open, queued, sql, state, until } from './server.mjs';

const runsOf = (name) =>
  sql("SELECT array_agg(concat_ws(': ', state, detail) ORDER BY token) FROM lease_runs WHERE name = $1", name);

test('each kind of list gives all its names', async () => {
  for (const names of [new Set(['b', 'a']), ['a', 'b'].values()]) {
    const held = (lease) => sql('SELECT array_agg(name ORDER BY name) FROM leases WHERE owner = $1', lease.owner);
    assert.ok(await leases.run(names, async (lease) => assert.deepEqual(await held(lease), ['a', 'b'])));
  }
  for (const name of [42, new String('boxed')]) {
    await leases.run(name, () => {});
    assert.equal(await state(String(name)), 'free, released');
  }
});

test('wrong arguments fail before a lease is taken', async () => {
  for (const names of [
    {},
    undefined,
    [null],
    [['wrong']],
    Buffer.from('wrong'),
    new Map([['wrong', 1]]),
    Promise.resolve('wrong'),
  ])
    await assert.rejects(leases.run(names, fail), TypeError);
  for (const rest of [[5000, fail], ['other', fail], [{}], [fail, {}], [function* () {}], [async function* () {}]])
    await assert.rejects(leases.run('wrong', ...rest), TypeError);
  for (const [options, message] of [
    [{ once: 'a', oncePer: '1 hour' }, 'pass either once or oncePer, not both'],
    [{ zone: 'UTC' }, 'the options zone and start need oncePer'],
    [{ once: 'a', zone: 'UTC' }, 'the options zone and start need oncePer'],
    [{ attempts: 3 }, 'the option attempts needs once or oncePer'],
  ])
    await assert.rejects(leases.run('wrong', options, fail), { name: 'TypeError', message });
  for (const options of [{ once: true }, { oncePer: '60000' }, { oncePer: NaN }])
    await assert.rejects(leases.run('wrong', options, fail), TypeError);
  await assert.rejects(leases.run(['wrong', 'other'], { once: 'a' }, fail), /single lease/);
  await assert.rejects(leases.run('wrong', { keep: Infinity }, fail), RangeError);
  assert.equal(await state('wrong'), undefined);
  for (const options of [{ connections: 0 }, { waits: -1 }, { waits: '4' }])
    assert.throws(() => new Leases(options), RangeError);
});

test('another spelling of oncePer is an error, and other unknown options and settings get one warning', async (t) => {
  const [own, lines] = open(t, { database, userName: 'app', max: 5 }, { on_event: fail });
  for (const key of ['once_per', 'onceper'])
    await assert.rejects(own.run('spelling', { [key]: '1 hour' }, fail), /^TypeError: .* write oncePer$/);
  for (let i = 0; i < 2; i++) assert.equal(await own.run('spelling', { timeout: 5, TTL: 5000 }, () => {}), true);
  assert.deepEqual(lines, [
    'the setting userName is ignored',
    'the setting on_event is ignored: write onEvent',
    'the option timeout is ignored',
    'the option TTL is ignored: write ttl',
  ]);
});

test('an ambiguous period or start is refused with advice', async () => {
  for (const [advice, times] of [
    [/'1 month' or '1 min'$/, ['1M', ' 1 M\n', '1Y1M']],
    [/decimal point/, ['1,5h', '0,5 days', 'PT1,5H', '1,5:00']],
    [/'00:01:30'/, ['1:30 min', '1 02:00 MIN']],
    [/each number a unit/, ['1h30', '1 hour 30\r\n', '1d12', '1 5 hours', '1 day 2']],
  ])
    for (const time of times)
      for (const options of [{ oncePer: time }, { oncePer: '1 year', start: time }])
        await assert.rejects(leases.run('ambiguous', { ...options, zone: 'UTC' }, fail), {
          name: 'RangeError',
          message: advice,
        });
  assert.equal(await state('ambiguous'), undefined);
});

test('other spellings of a period mean what they mean to the server', async () => {
  const withUnits = ['1 day', '1 mon', '1 Month', '15m', '15 MIN', '1.5h', '1h30m', '1H30M', '1m30', '3h00', '1000MS'];
  const others = ['03:00', '1 day 02:00', '1 02:00:00', '1-6', 'P1M', 'PT1M', 'P1DT2H', '@ 1 day, 2 hours', ' 1d\r\n'];
  for (const oncePer of [...withUnits, ...others, '1M30S', '3h0.0', '0 3h', '@ 90']) {
    assert.equal(await leases.run(`every ${oncePer}`, { oncePer, zone: 'UTC' }, () => {}), true);
    assert.equal(await sql('SELECT period = $2 FROM lease_runs WHERE name = $1', `every ${oncePer}`, oncePer), true);
  }
});

test('work that blocks the event loop in steps of 0.3 ttl keeps its lease', async (t) => {
  const [own, lines] = open(t, { database });
  const ran = await own.run('blocking', { ttl: 5000, grace: 600 }, async (lease) => {
    for (let step = 0; step < 5; step++) {
      await setImmediate();
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1500);
      lease.check();
    }
  });
  assert.equal(ran, true);
  assert.deepEqual(lines, []);
});

test('only work that waits for its own lease gets a message', async (t) => {
  const [own, lines] = open(t, { database });
  await Promise.all([1, 2].map(() => own.run('own', { wait: Infinity }, () => own.run('own', fail))));
  assert.deepEqual(lines, []);
  await own.run('own', () => own.run('inner', () => own.run('own', { wait: 1 }, fail)));
  assert.match(lines.join(), /the holder of lease "own" is waiting for its own lease: leases are not reentrant/);
});

test('the work is told of a loss although the log throws', async (t) => {
  t.mock.method(console, 'warn', () => {});
  const [own] = open(t, { database }, { log: fail });
  await assert.rejects(
    own.run('log', { ttl: 3000 }, (lease) => Promise.all([once(lease.signal, 'abort'), breakLease('log')])),
    Lost,
  );
});

test('release() applies keep, and ends check()', async () => {
  const ran = await leases.run('early', { keep: 600_000 }, async (lease) => {
    await Promise.all([lease.release(), lease.release()]);
    assert.equal(await state('early'), 'cooling, released');
    assert.throws(() => lease.check(), /this process already released it/);
  });
  assert.equal(ran, true);
});

test('close() inside the work leaves the lease held until the work ends', async (t) => {
  const [own] = open(t, { database });
  const run = own.run('closing', async (lease) => {
    await own.close();
    assert.equal(lease.signal.aborted, true);
    assert.equal(await leases.run('closing', fail), false);
  });
  await assert.rejects(run, /^Lost: .*closed/);
  assert.equal(await state('closing'), 'free, released');
});

test('a caller that gives up while the start of its run waits for a lock uses no attempt', async () => {
  const stop = new AbortController();
  const holder = await leases.acquire('unstarted');
  const run = leases.run('unstarted', { once: 'key', wait: Infinity, signal: stop.signal }, fail);
  await queued('unstarted');
  await db.query('BEGIN; LOCK dist_lock_run');
  await holder.release();
  await until("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'lease_run_start')");
  stop.abort();
  await assert.rejects(run, { name: 'AbortError' }).finally(() => db.query('COMMIT'));
  await leases.end();
  assert.equal(await leases.run('unstarted', { once: 'key' }, () => {}), true);
});

test('a finish() that is rolled back is no success', async (t) => {
  const [own, lines] = open(t, { database });
  const attempt = (end, then) =>
    own.run('undone', { once: 'key', attempts: 9 }, async (lease) => {
      await assert.rejects(lease.release(), /finish\(\) first/);
      await db.query('BEGIN');
      await lease.finish(db);
      await db.query(end);
      return then?.();
    });
  await attempt('ROLLBACK');
  await assert.rejects(
    attempt('ROLLBACK', () => Promise.reject(new Error('no\0 paper'))),
    /paper/,
  );
  assert.equal(await attempt('COMMIT'), true);
  assert.equal(await attempt('COMMIT'), false);
  assert.deepEqual(await runsOf('undone'), ['lost', 'failed: no paper', 'succeeded']);
  assert.match(
    lines.join('\n'),
    /^the run of lease "undone" was not recorded as a success: the transaction that called finish\(\) did not commit; the job may run again$/,
  );
});

test("a failure is recorded although the database's encoding lacks a character of it", needsExtension, async (t) => {
  await sql("CREATE DATABASE node_latin ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0");
  const latin = await new pg.Client({ database: 'node_latin' }).connect();
  t.after(() => latin.end().then(() => sql('DROP DATABASE node_latin WITH (FORCE)')));
  await latin.query('CREATE EXTENSION lease');
  const [own] = open(t, { database: 'node_latin' });
  await assert.rejects(
    own.run('price', { once: 'key' }, () => assert.fail('5 €')),
    /5 €/,
  );
  assert.deepEqual((await latin.query('SELECT state, detail FROM lease_runs')).rows, [
    { state: 'failed', detail: '5 ?' },
  ]);
});

test('freeAll() frees more leases than one statement takes', async () => {
  await sql("SELECT lease_try('crowd ' || i, 'dead', '10 min') FROM generate_series(1, 600) AS i");
  await freeAll(leases);
  assert.equal(await sql("SELECT count(*) FROM leases WHERE state IN ('held', 'cooling')"), '0');
});

test('a transaction that ends after the work decides on its run', async (t) => {
  const [own, lines] = open(t, { database });
  await db.query('BEGIN');
  const run = own.run('outer', { oncePer: '1 month', zone: 'UTC', start: '3 hours' }, (lease) =>
    lease.finish(db).then(fail),
  );
  await assert.rejects(run, assert.AssertionError);
  await db.query('COMMIT');
  assert.deepEqual(await runsOf('outer'), ['succeeded']);
  assert.deepEqual(lines, []);
});

test("freeAll() needs no administrator, and leaves other roles' leases and runs", async (t) => {
  const [own] = open(t, { database, user: 'app' });
  const options = { once: 'key', keep: 600_000 };
  await leases.run('foreign', options, () => {});
  await own.run('done', options, () => {});
  await assert.rejects(
    own.run('left over', options, () => freeAll(own)),
    Lost,
  );
  for (const name of ['done', 'left over']) assert.equal(await own.run(name, options, () => {}), true);
  assert.equal(await state('foreign'), 'cooling, released');
  assert.deepEqual(await runsOf('foreign'), ['succeeded']);
  assert.throws(() => lose(own, 'done'), /does not hold/);
});

for (const isLocked of [false, true])
  test(`an aborted start is resent after a reset${isLocked ? ', but waits for no lock' : ''}`, async (t) => {
    const name = `reset start ${isLocked}`;
    const stop = new AbortController();
    const starts = [];
    class LosesFirstStart extends Socket {
      _writev(chunks, done) {
        if (chunks.some(({ chunk }) => chunk.includes('lease_run_start'))) starts.push(this);
        starts[0]?.pause();
        super._writev(chunks, done);
      }
    }
    const [own] = open(t, { database, stream: () => new LosesFirstStart() });
    let attempt;
    const run = own.run(name, { once: 'key', signal: stop.signal }, (lease) => {
      attempt = lease.runAttempt;
      lease.check();
    });
    await until(`EXISTS (SELECT FROM lease_runs WHERE name = '${name}')`);
    if (isLocked) {
      await db.query('BEGIN; LOCK TABLE dist_lock_run');
      t.after(() => db.query('ROLLBACK'));
    }
    stop.abort();
    starts[0].destroy();
    await assert.rejects(run, { name: 'AbortError' });
    assert.equal(attempt, isLocked ? undefined : 1);
    assert.equal(starts.length, 2); // A start that waited would time out and be sent a third time.
  });
