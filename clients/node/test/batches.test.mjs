// Calls of one turn of the event loop, which share a statement.
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { lose } from 'pg-lease/testing';

import { database, db, fail, leases, open, sql, state, until } from './server.mjs';

const namesOf = (prefix, length) => Array.from({ length }, (_, i) => `${prefix} ${i}`);
const isBlocked = () => until("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'relation')");

test('the calls of one turn share a commit, 64 at most, and each gets its own token', async () => {
  const held = await Promise.all(namesOf('"{turn},\\ €', 100).map((name) => leases.acquire(name, { wait: 0 })));
  assert.equal(await sql("SELECT count(DISTINCT xmin::text) FROM dist_lock WHERE name ~ 'turn'"), '2');
  for (const { name, owner, token } of held) assert.equal(await sql('SELECT lease_token($1, $2)', name, owner), token);
  await Promise.all(held.map((lease) => lease.release()));
  assert.equal(await sql("SELECT count(*) FROM leases WHERE name ~ 'turn' AND last_end = 'released'"), '100');
});

test('a caller that gives up is not sent, or leaves before the answer, and its late grant is released', async () => {
  const [early, late] = [new AbortController(), new AbortController()];
  await db.query('BEGIN; LOCK TABLE dist_lock');
  const unsent = assert.rejects(leases.run('unsent', { signal: early.signal }, fail), { name: 'AbortError' });
  const sent = leases.run('sent', { ttl: 600_000, signal: late.signal }, fail);
  const other = leases.run('other', () => {});
  early.abort();
  await Promise.all([unsent, isBlocked()]);
  late.abort();
  await assert.rejects(sent, { name: 'AbortError' });
  await db.query('COMMIT');
  assert.equal(await other, true);
  await leases.end();
  assert.equal(await state('sent'), 'free, released');
  assert.equal(await state('unsent'), undefined);
});

test('each caller keeps its own limit for an answer', async () => {
  await db.query('BEGIN; LOCK TABLE dist_lock');
  const patient = namesOf('patient', 2).map((name) => leases.run(name, () => {}));
  const hasty = namesOf('hasty', 2).map((name) => assert.rejects(leases.run(name, { ttl: 1000 }, fail), /in time/));
  await Promise.all(hasty);
  await db.query('COMMIT');
  assert.deepEqual(await Promise.all(patient), [true, true]);
});

test('leases that are lost together have one line in the log', async (t) => {
  const [own, lines] = open(t, { database });
  const held = await Promise.all(namesOf('crowd', 100).map((name) => own.acquire(name)));
  for (const { name } of held) lose(own, name);
  assert.deepEqual(lines, []);
  await Promise.all(held.map((lease) => assert.rejects(lease.release())));
  assert.deepEqual(lines, ['lost lease "crowd 0": a test has asked for its loss']);
});
