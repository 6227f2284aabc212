// Hand-overs, with answers that are late or lost.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';

import { Leases, Lost } from 'pg-lease';

import { breakLease, database, db, fail, leases, pool, sql, state, until } from './server.mjs';

/** Returns a client that runs the action after the server has committed a hand-over. */
const beforeAnswer = (action) => ({
  async query(text, values) {
    const answer = await db.query(text, values);
    if (text.includes('lease_hand_over')) await action();
    return answer;
  },
});

test('handOver() is no loss, also beside a renewal', async () => {
  const slow = beforeAnswer(async () => {
    await until(
      "EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'racing' AND state = 'idle' AND query ~ 'lease_renew')",
    );
    await setTimeout(100);
  });
  for (const [name, client] of Object.entries({ named: pool, racing: slow })) {
    const others = new Leases({ database, application_name: name, log: fail });
    const ran = await others.run(name, { ttl: 9000 }, async (lease) => {
      assert.equal(await lease.handOver(client, 'next'), true);
      assert.throws(() => lease.check(), /^Lost: .*it was handed over/);
      await assert.rejects(lease.handOver(client), /^Lost: .*it was handed over/);
      assert.equal(lease.signal.aborted, false);
    });
    assert.equal(ran, true);
    assert.equal(await sql('SELECT owner FROM leases WHERE name = $1', name), 'next');
    await others.end();
  }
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

test('handOver() is a loss after the tenure, and without an answer in time', async () => {
  const ended = leases.run('ended', {}, async (lease) => {
    await breakLease('ended');
    await assert.rejects(lease.handOver(db), Lost);
  });
  await assert.rejects(ended, Lost);
  const cut = beforeAnswer(() => Promise.reject(new Error('Connection terminated')));
  const unknown = leases.run('unknown', {}, (lease) => assert.rejects(lease.handOver(cut, 'next'), Lost));
  await assert.rejects(unknown, /^Lost: .*may have been handed over/);
  const silent = leases.run('silent', { ttl: 6000, grace: 3000 }, async (lease) => {
    const told = once(lease.signal, 'abort');
    const late = beforeAnswer(() => told);
    await assert.rejects(lease.handOver(late, 'next'), Lost);
  });
  await assert.rejects(silent, Lost);
});
