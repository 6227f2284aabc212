// What the scenarios of clients/conformance leave out.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';

import { Leases, Lost } from 'pg-lease';

import { breakLease, database, db, fail, leases, pool, sql, state, until } from './server.mjs';

test('releaseAll() returns the names', async () => {
  const names = [' ', '$1"\\ {,}\'\n', 'NULL', 'plain', '€'];
  await sql("SELECT lease_try_all($1, 'dead', '10 min')", names);
  assert.deepEqual((await leases.releaseAll('dead')).sort(), names);
  assert.deepEqual(await leases.releaseAll('dead'), []);
  await assert.rejects(leases.releaseAll(''), { code: '22023' });
});

test('times are checked', async () => {
  for (const options of [{ ttl: 30 }, { ttl: NaN }, { wait: -1 }, { grace: 16_000 }, { grace: -1 }])
    await assert.rejects(leases.run('times', options, fail), RangeError);
  await leases.run('times', { ttl: 60_000, keep: 120_000 }, async () => {
    assert.equal(await sql("SELECT ttl = '1 min' FROM dist_lock WHERE name = 'times'"), true);
  });
  assert.equal(await leases.run('times', { wait: 1 }, fail), false);
});

test('the error for a time in a string asks for a number', async () => {
  for (const option of ['ttl', 'wait', 'grace'])
    await assert.rejects(leases.run('string', { [option]: '5000' }, fail), {
      name: 'RangeError',
      message: new RegExp(`^${option} must be a number`),
    });
});

test('a keep of zero is no keep, and an invalid one is refused before the callback starts', async () => {
  for (const keep of [0, -0, '0', '0.0']) {
    assert.equal(await leases.run('zero', { keep }, () => {}), true);
    await (await leases.acquire('zero', { keep, wait: 0 })).release();
    assert.equal(await state('zero'), 'free, released');
  }
  for (const keep of [-1, NaN, null, '', '0 or so'])
    await assert.rejects(leases.run('zero', { keep }, fail), { code: /^22/ });
  await leases.run('zero', { keep: '600000' }, () => {});
  assert.equal(await state('zero'), 'cooling, released');
});

test('a TTL or keep above ten years is refused by its name, before the callback starts', async () => {
  for (const option of ['ttl', 'keep']) {
    const refusal = { code: '22023', message: `${option} exceeds ten years` };
    const calls = ['ages', 'eons', ['ages', 'eons']].map((names) => leases.run(names, { [option]: 30e12 }, fail));
    await Promise.all(calls.map((call) => assert.rejects(call, refusal)));
    await assert.rejects(leases.acquire('ages', { [option]: 30e12 }), refusal);
  }
  assert.equal(await state('ages'), undefined);
});

test('a lease that was released is lost', async () => {
  let kept;
  await leases.run('released', {}, (lease) => {
    assert.equal(lease.lost, false);
    kept = lease;
  });
  assert.throws(() => kept?.check(), /lost lease "released": this process already released it/);
  assert.equal(kept?.signal.aborted, false);
});

test('a renewal that is answered after the work tells no loss', async () => {
  let kept;
  await leases.run('late', { ttl: 6000 }, async (lease) => {
    kept = lease;
    await db.query('BEGIN');
    await db.query('LOCK TABLE dist_lock'); // a renewal waits for no row
    await until("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query ~ 'lease_renew')");
    void setTimeout(100).then(() => db.query('COMMIT'));
  });
  await setTimeout(4500); // longer than that renewal lets the work run
  assert.throws(() => kept?.check(), /lost lease "late": this process already released it/);
  assert.equal(kept?.signal.aborted, false);
});

test('fence() refuses a pool', async () => {
  await leases.run('pool', {}, (lease) => assert.rejects(lease.fence(pool), /transaction/));
});

test('several leases: all or none', async () => {
  const names = ['several 2', 'several 1', 'several 2'];
  for (const wait of [0, 1000]) {
    const run = leases.run(names, { ttl: 60_000, wait }, async (lease) => {
      assert.deepEqual(lease.names, ['several 1', 'several 2']);
      for (const name of names)
        assert.equal(
          await sql('SELECT token::text FROM leases WHERE name = $1 AND owner = $2', name, lease.owner),
          lease.tokens.get(name),
        );
      assert.throws(() => lease.token, /a list of leases has no single name or token/);
      assert.equal(await leases.run(['free', 'several 1'], {}, fail), false);
      await breakLease('several 1');
      await db.query('BEGIN');
      await assert.rejects(lease.fence(db), /^Lost: lost leases "several 1", "several 2": /);
      await db.query('ROLLBACK');
    });
    await assert.rejects(run, Lost);
    assert.equal(await sql("SELECT string_agg(state, ' ') FROM leases WHERE name ~ '^several'"), 'free free');
  }
  await assert.rejects(leases.run([], {}, fail), RangeError);
});

test('notes', async () => {
  const run = leases.run('note', {}, async (lease) => {
    const note = () => sql("SELECT note FROM leases WHERE name = 'note'");
    for (const text of [`it's 40 % \\ "$1" @. €`, '{"address": "10.0.0.7:8080"}', '', null]) {
      await lease.setNote(pool, text);
      assert.equal(await note(), text);
    }
    await db.query('BEGIN');
    await lease.setNote(db, 'not yet');
    assert.equal(await note(), null);
    await db.query('COMMIT');
    assert.equal(await note(), 'not yet');
    await breakLease('note');
    await lease.setNote(db, 'late');
  });
  await assert.rejects(run, Lost);
});

test('the signal of the caller', async () => {
  const stop = new AbortController();
  const why = new Error('the program ends');
  const isStopped = (error) => error === why;
  await leases.run('signal', {}, async () => {
    const waiting = leases.run('signal', { wait: Infinity, signal: stop.signal }, fail);
    await until("EXISTS (SELECT FROM lease_waiters WHERE name = 'signal')");
    stop.abort(why);
    await assert.rejects(waiting, isStopped);
  });
  await assert.rejects(leases.run('signal', { signal: stop.signal }, fail), isStopped);
  const stopWork = new AbortController();
  const isDone = await leases.run('signal', { signal: stopWork.signal }, async (lease) => {
    setImmediate(() => stopWork.abort(why));
    await once(lease.signal, 'abort');
    assert.equal(lease.signal.reason, why);
    assert.equal(lease.lost, false);
    assert.throws(() => lease.check(), isStopped);
  });
  assert.equal(isDone, true);
  await assert.rejects(leases.run('signal', { signal: stop }, fail), /^TypeError: signal must be an AbortSignal/);
});

test("after the caller's signal is aborted, fence(), finish() and setNote() reject, but handOver() works", async () => {
  const stop = new AbortController();
  const isStopped = (error) => error === stop.signal.reason;
  const ran = await leases.run('stopped', { once: 'key', signal: stop.signal }, async (lease) => {
    stop.abort();
    for (const call of ['fence', 'finish']) {
      await db.query('BEGIN');
      await assert.rejects(lease[call](db), isStopped);
      await db.query('COMMIT');
    }
    await assert.rejects(lease.setNote(db, 'note'), isStopped);
    assert.equal(await lease.handOver(db, 'next'), true);
  });
  assert.equal(ran, true);
  assert.notEqual(await sql("SELECT state FROM lease_runs WHERE name = 'stopped'"), 'succeeded');
});

test('a signal that was aborted before the call takes no lease', async () => {
  await leases.run('connected', {}, () => {});
  for (const wait of [0, Infinity])
    await assert.rejects(leases.run('too late', { wait, signal: AbortSignal.abort() }, fail), { name: 'AbortError' });
  assert.equal(await sql("SELECT count(*)::int FROM leases WHERE name = 'too late'"), 0);
});

test('a login that is refused', async () => {
  const wrong = [
    { user: 'secret', password: 'wrong' },
    { user: 'secret', password: '' },
    { user: 'nobody' },
    { database: 'missing' },
  ];
  for (const config of wrong) {
    const others = new Leases({ database, log: fail, ...config });
    await assert.rejects(others.run('login', { wait: Infinity }, fail), /password|not exist/);
  }
  let repeat = fail;
  const later = new Leases({ database, user: 'app', log: (line) => repeat(line) });
  await later.run('login', {}, () => {});
  await later.end();
  await sql('ALTER ROLE app NOLOGIN');
  repeat = (line) => {
    assert.match(line, /^could not acquire lease "login": role "app" is not permitted to log in$/);
    void sql('ALTER ROLE app LOGIN');
  };
  assert.equal(await later.run('login', { wait: Infinity }, () => {}), true);
  await later.end();
});

test("limits of the application's statements do not end a wait", async () => {
  const troubles = [];
  const limits = { statement_timeout: 100, lock_timeout: 100, query_timeout: 100 };
  const others = new Leases({ database, ...limits, log: (line) => void troubles.push(line) });
  let waiting;
  await leases.run('limits', {}, async () => {
    waiting = others.run('limits', { wait: 10_000 }, () => {});
    await until("EXISTS (SELECT FROM lease_waiters WHERE name = 'limits')");
    await setTimeout(500);
  });
  assert.equal(await waiting, true);
  assert.deepEqual(troubles, []);
  await others.end();
});

test("tokens are strings, whatever the application's parsers are", async () => {
  pg.types.setTypeParser(pg.types.builtins.INT8, Number);
  pg.types.setTypeParser(pg.types.builtins.BOOL, () => 'a bool');
  for (const wait of [0, 1000])
    assert.ok(await leases.run('types', { wait }, (lease) => assert.match(lease.token, /^\d+$/)));
});

test('thirty leases at once, with thirty timers each', async () => {
  const names = Array.from({ length: 30 }, (_, i) => `many ${i}`);
  const { signal } = new AbortController();
  const warnings = [];
  process.on('warning', (warning) => warnings.push(warning));
  const work = async (lease) => {
    await Promise.all(names.map(() => setTimeout(2500, undefined, { signal: lease.signal })));
    lease.check();
  };
  assert.ok((await Promise.all(names.map((name) => leases.run(name, { ttl: 6000, signal }, work)))).every(Boolean));
  assert.deepEqual(warnings, []);
  assert.equal(await sql("SELECT count(*)::int FROM leases WHERE name LIKE 'many%' AND last_end = 'released'"), 30);
});
