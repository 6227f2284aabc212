// Logins that are limited, refused or changed while the library works.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';

import { breakLease, database, db, fail, holdElsewhere, open, queued, renewed, sql, state, until } from './server.mjs';

async function openAs(t, user, attributes) {
  await sql(`CREATE ROLE ${user} LOGIN ${attributes}`);
  return open(t, { database, user });
}

test('one allowed connection serves tries, runs and waits beside a held lease', async (t) => {
  const [own, lines] = await openAs(t, 'single', 'CONNECTION LIMIT 1');
  await holdElsewhere('awaited');
  await own.run('kept', { ttl: 9000 }, async () => {
    const waiter = own.run('awaited', { wait: Infinity }, () => {});
    const calls = Array.from({ length: 30 }, (_, i) => own.run(`beside ${i}`, i % 2 ? { once: 'key' } : {}, () => {}));
    assert.deepEqual(new Set(await Promise.all(calls)), new Set([true]));
    assert.equal(await own.run('awaited', { wait: 200 }, fail), false);
    await breakLease('awaited');
    assert.equal(await waiter, true);
    await renewed('kept');
  });
  assert.equal(await state('kept'), 'free, released');
  assert.equal(lines.length, 1);
  assert.match(
    lines[0],
    /^could not open another connection, so calls share the open ones: too many connections for role "single"$/,
  );
});

test('a wait gives the only allowed connection to other calls', async (t) => {
  const [own] = await openAs(t, 'waiting', 'CONNECTION LIMIT 1');
  await holdElsewhere('leader');
  const waiter = own.run('leader', { wait: Infinity }, () => {});
  await queued('leader');
  assert.equal(await own.run('beside the wait', () => {}), true);
  await breakLease('leader');
  assert.equal(await waiter, true);
});

test("a caller that gives up does not cost the renewer's session", async (t) => {
  const [own] = await openAs(t, 'locked_out', '');
  const stop = new AbortController();
  await own.run('last session', { ttl: 60_000 }, async () => {
    await sql('ALTER ROLE locked_out NOLOGIN');
    await db.query('BEGIN; LOCK dist_lock');
    const guest = assert.rejects(own.run(['a guest', 'another'], { signal: stop.signal }, fail), {
      name: 'AbortError',
    });
    await until("EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'locked_out' AND wait_event_type = 'Lock')");
    stop.abort();
    await db.query('COMMIT');
    await guest;
  });
  assert.equal(await state('a guest'), 'free, released');
  assert.equal(await state('last session'), 'free, released');
});

test("no statement of a run waits for a lock in the renewer's session", async (t) => {
  const [own] = await openAs(t, 'hurried', 'CONNECTION LIMIT 1');
  await own.run('outside', async () => {
    await db.query('BEGIN; LOCK dist_lock_run');
    await assert.rejects(own.run('inside', { once: 'key' }, fail), { code: '55P03' });
    await db.query('COMMIT');
  });
});

test('a success is recorded after the password has changed during the work', async (t) => {
  const [own] = open(t, { database, user: 'secret', password: 'right' });
  t.after(() => sql("ALTER ROLE secret PASSWORD 'right'"));
  assert.equal(await own.run('rotated run', { once: 'key' }, () => sql("ALTER ROLE secret PASSWORD 'new'")), true);
  assert.equal(await sql("SELECT state FROM lease_runs WHERE name = 'rotated run'"), 'succeeded');
});

test("new calls follow a pool's new user, and a held lease stays with the old one", async (t) => {
  await sql('CREATE ROLE old_user LOGIN; CREATE ROLE new_user LOGIN');
  const pool = new pg.Pool({ database, user: 'old_user' });
  const [own, lines] = open(t, pool);
  const ran = await own.run('before', { ttl: 6000, once: 'key' }, async () => {
    await own.run('leaves an idle session', () => {});
    pool.options.user = 'new_user';
    await own.run('after', { ttl: 6000 }, () => Promise.all([renewed('before'), renewed('after')]));
  });
  assert.equal(ran, true);
  assert.equal(await sql("SELECT role::text FROM leases WHERE name = 'after'"), 'new_user');
  assert.equal(await state('before'), 'free, released');
  assert.deepEqual(lines, []);
});

test('a fence with another role names the role of the lease, and the cure', async (t) => {
  const [own] = await openAs(t, 'granted', '');
  const run = own.run('other role', async (lease) => {
    await db.query('BEGIN; SET LOCAL ROLE app');
    await lease.fence(db).finally(() => db.query('ROLLBACK'));
  });
  await assert.rejects(run, /^Lost: .*role "granted".*ALTER ROLE .. SET role/);
});

test('a session whose role was dropped is not used again', async (t) => {
  await sql('CREATE ROLE dropped LOGIN');
  let user = 'dropped';
  const [own] = open(t, () => new pg.Client({ database, user }));
  await own.run('before the drop', () => {});
  await sql('DROP ROLE dropped');
  user = 'app';
  assert.equal(await own.run('after the drop', () => {}), true);
});
