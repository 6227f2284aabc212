// Waiters that poll with a place. The scenarios of clients/conformance test their order, also behind a pooler.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';

import { breakLease, database, db, fail, holdElsewhere, open, queued, sql, state, until } from './server.mjs';

/** Returns a Leases object that only polls, and its log. `errorFor` returns the code with which a statement fails. */
function openPolling(t, errorFor) {
  class Client extends pg.Client {
    query(statement, done) {
      const code = errorFor?.(statement);
      if (!code) return super.query(statement, done);
      setImmediate(done, Object.assign(new Error('a simulated error'), { code, severity: 'ERROR' }));
    }
  }
  return open(t, () => new Client({ database }), { waits: 0 });
}

const isPoll = ({ text }) => text.includes('.lease_poll(');

test('a waiter that gives up during a hand-over releases that lease, and reports nothing', async (t) => {
  const events = [];
  const [own, lines] = open(t, { database }, { waits: 0, onEvent: (event) => events.push(event) });
  const stop = new AbortController();
  await holdElsewhere('offered');
  const waiter = own.run('offered', { wait: Infinity, keep: 600_000, signal: stop.signal }, fail);
  await queued('offered');
  await db.query("BEGIN; SELECT 1 / lease_hand_over('offered', 'elsewhere')::int");
  stop.abort();
  await assert.rejects(waiter, { name: 'AbortError' });
  await db.query('COMMIT');
  await own.end();
  assert.equal(await state('offered'), 'free, released');
  assert.deepEqual(events, []);
  assert.deepEqual(lines, []);
});

test('a place that cannot be removed lapses without a warning', async (t) => {
  const [own, lines] = openPolling(t, ({ text }) => /release\w*\(/.test(text) && '53100');
  await holdElsewhere('abandoned');
  assert.equal(await own.run('abandoned', { wait: 500 }, fail), false);
  await until("NOT EXISTS (SELECT FROM lease_waiters WHERE name = 'abandoned')");
  assert.deepEqual(lines, []);
});

test("one waiter's error does not reach those that share its poll", async (t) => {
  const sharesPoll = ({ values }) => /faulty/.test(values[0]) && /sound/.test(values[0]);
  let isFailing = false;
  const [own, lines] = openPolling(
    t,
    (statement) =>
      isPoll(statement) && /faulty/.test(statement.values[0]) && (isFailing ||= sharesPoll(statement)) && '22023',
  );
  for (const name of ['faulty', 'sound']) await holdElsewhere(name);
  const sound = own.run('sound', { wait: Infinity }, () => {});
  await assert.rejects(own.run('faulty', { wait: Infinity }, fail), { code: '22023' });
  assert.equal(await sql("SELECT count(*) FROM lease_waiters WHERE name = 'faulty'"), '0');
  await breakLease('sound');
  assert.equal(await sound, true);
  assert.deepEqual(lines, []);
});

test('a poll is repeated after a serialization failure or a deadlock', async (t) => {
  const codes = ['40001', '40P01'];
  const [own, lines] = openPolling(t, (statement) => isPoll(statement) && codes.pop());
  await holdElsewhere('conflict');
  const waiter = own.run('conflict', { wait: Infinity }, () => {});
  await queued('conflict');
  await breakLease('conflict');
  assert.equal(await waiter, true);
  assert.deepEqual(codes, []);
  assert.deepEqual(lines, []);
});

test('polls that wait for a locked table leave the other connections free', async (t) => {
  const [own] = open(t, { database, application_name: 'polls' }, { waits: 0, connections: 2 });
  const names = ['list 1', 'list 2', 'list 3'];
  for (const name of names) await holdElsewhere(name);
  const waiters = names.map((name) => own.run([name, `${name} too`], { wait: Infinity }, () => {}));
  for (const name of names) await queued(name);
  const stuck = (text) =>
    until(`EXISTS (SELECT FROM pg_stat_activity
                    WHERE application_name = 'polls' AND wait_event_type = 'Lock' AND query ~ '${text}')`);
  await db.query('BEGIN; LOCK dist_lock');
  await stuck('lease_poll_all');
  const beside = own.run('beside the polls', () => {});
  await stuck('lease_try');
  await db.query('COMMIT');
  for (const name of names) await breakLease(name);
  assert.deepEqual(await Promise.all([beside, ...waiters]), [true, true, true, true]);
});
