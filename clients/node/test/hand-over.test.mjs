// The arguments and results of handOver().
import assert from 'node:assert/strict';
import { test } from 'node:test';

import { database, db, leases, open, pool, sql, state } from './server.mjs';

test('handOver() to a named successor is no loss, with a pool and with a client', async (t) => {
  const [own, lines] = open(t, { database });
  for (const [name, client] of Object.entries({ pool, db })) {
    const ran = await own.run(name, async (lease) => {
      assert.equal(await lease.handOver(client, 'next'), true);
      assert.throws(() => lease.check(), /^Lost: .*this process handed it over/);
      await assert.rejects(lease.handOver(client), /^Lost: .*this process handed it over/);
      assert.equal(lease.signal.aborted, false);
    });
    assert.equal(ran, true);
    assert.equal(await sql('SELECT owner FROM leases WHERE name = $1', name), 'next');
  }
  assert.deepEqual(lines, []);
});

test('handOver() keeps the lease if it is refused', async () => {
  await leases.run(['one', 'two'], {}, (lease) => assert.rejects(lease.handOver(db), /single lease/));
  await leases.run('kept', {}, async (lease) => {
    assert.equal(await lease.handOver(db), false);
    await assert.rejects(lease.handOver(db, ''), { code: '22023' });
    await db.query('BEGIN');
    await assert.rejects(lease.handOver(db, 'next'), /outside of a transaction/);
    await db.query('COMMIT');
  });
  assert.equal(await state('kept'), 'free, released');
});
