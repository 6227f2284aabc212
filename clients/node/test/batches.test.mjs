// Calls of one turn of the event loop, which share a statement.
import assert from 'node:assert/strict';
import { Socket } from 'node:net';
import { test } from 'node:test';

import { lose } from 'pg-lease/testing';

import { database, db, fail, leases, open, sql, state, until } from './server.mjs';

const namesOf = (prefix, length) => Array.from({ length }, (_, i) => `${prefix} ${i}`);

test('the calls of one turn share a commit, 64 at most, and each gets its own token', async (t) => {
  const held = await Promise.all(namesOf('"{turn},\\ €', 100).map((name) => leases.acquire(name, { wait: 0 })));
  t.after(() => Promise.all(held.map((lease) => lease.release())));
  assert.equal(await sql("SELECT count(DISTINCT xmin::text) FROM dist_lock WHERE name ~ 'turn'"), '2');
  for (const { name, owner, token } of held) assert.equal(await sql('SELECT lease_token($1, $2)', name, owner), token);
  await Promise.all(held.map((lease) => lease.release()));
  assert.equal(await sql("SELECT count(*) FROM leases WHERE name ~ 'turn' AND last_end = 'released'"), '100');
});

test('many calls of one turn go as two halves, and a few as one', async (t) => {
  const [own] = open(t, { database });
  for (const [prefix, count, commits] of [
    ['few', 11, '1'],
    ['half', 40, '2'],
  ]) {
    const held = await Promise.all(namesOf(prefix, count).map((name) => own.acquire(name, { wait: 0 })));
    const found = await sql('SELECT count(DISTINCT xmin::text) FROM dist_lock WHERE name ~ $1', `^${prefix}`);
    await Promise.all(held.map((lease) => lease.release()));
    assert.equal(found, commits);
  }
});

test('a caller that gives up is not sent, or leaves before the answer, and its late grant is released', async (t) => {
  const [early, late] = [new AbortController(), new AbortController()];
  let socket;
  const [own] = open(t, { database, stream: () => (socket = new Socket()) });
  await own.run('connected', () => {});
  socket.pause();
  const unsent = assert.rejects(own.run('unsent', { signal: early.signal }, fail), { name: 'AbortError' });
  const sent = own.run('sent', { ttl: 600_000, signal: late.signal }, fail);
  const other = own.run('other', () => {});
  early.abort();
  await Promise.all([unsent, until("EXISTS (SELECT FROM leases WHERE name = 'sent')")]);
  late.abort();
  await assert.rejects(sent, { name: 'AbortError' });
  socket.resume();
  assert.equal(await other, true);
  await own.end();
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
  assert.deepEqual(lines, ['lost lease "crowd 0": a test simulated its loss']);
});
