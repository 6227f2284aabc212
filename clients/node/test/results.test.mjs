// Callbacks that return their work instead of awaiting it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import knexOf from 'knex';
import { defer, lastValueFrom, of } from 'rxjs';

import { database, fail, leases, sql, state } from './server.mjs';

const outcomesOf = (name) => sql('SELECT array_agg(DISTINCT state) FROM lease_runs WHERE name = $1', name);

test('work that returns a generator has failed', async () => {
  for (const steps of [function* () {}, async function* () {}])
    for (const work of [() => steps(), async () => steps(), () => [steps()]])
      await assert.rejects(leases.run('generator', { once: 'key', attempts: 6 }, work), {
        message: 'the callback returned a generator, which would run without the lease: consume it inside the callback',
      });
  assert.deepEqual(await outcomesOf('generator'), ['failed']);
});

test('work that returns an Observable has failed, and the advice runs it', async () => {
  let starts = 0;
  const job = defer(() => of(++starts));
  const options = { once: 'key', attempts: 9 };
  const refusal = { name: 'TypeError', message: /returned an Observable.*lastValueFrom/ };
  for (const work of [() => job, async () => job, () => [job], () => [Promise.resolve(job)]]) {
    await assert.rejects(leases.run('observable', work), refusal);
    await assert.rejects(leases.run('observable', options, work), refusal);
  }
  assert.deepEqual(await outcomesOf('observable'), ['failed']);
  assert.equal(await leases.run('observable', options, () => lastValueFrom(job, { defaultValue: undefined })), true);
  assert.equal(starts, 1);
});

const COLLECTIONS = {
  'an array': (start) => [null, start(), start()],
  'nested arrays': (start) => [[start()], [[start()]]],
  'promises of arrays': (start) => [1, 2].map(async () => [start()]),
  'a Set': (start) => new Set([start(), start()]),
  'a Map': (start) => new Map([1, 2].map((key) => [key, start()])),
  'an object': (start) => ({ count: 2, first: start(), rest: [start()] }),
};

for (const [name, collect] of Object.entries(COLLECTIONS))
  test(`the lease is held until all promises in ${name} have settled, and a rejection fails the job`, async () => {
    const error = new Error('no paper');
    for (const options of [{}, { once: 'key' }]) {
      let starts = 0;
      const seen = [];
      const start = async () => {
        if (++starts === 1) throw error;
        // A release that did not wait would be done long before these calls.
        for (let i = 0; i < 3; i++) seen.push(await leases.run(name, () => {}));
      };
      await assert.rejects(
        leases.run(name, options, () => collect(start)),
        error,
      );
      assert.deepEqual(seen, [false, false, false]);
      assert.equal(await state(name), 'free, released');
    }
    assert.deepEqual(await outcomesOf(name), ['failed']);
    assert.equal(await leases.run(name, () => collect(async () => {})), true);
  });

test('the queries in an array run once, and one that an object merely refers to does not', async (t) => {
  const knex = knexOf({ client: 'pg', connection: { database } });
  t.after(() => knex.destroy());
  await sql('CREATE TABLE returned (n int)');
  await leases.run('builders', () => [1, 2].map((n) => knex('returned').insert({ n })));
  await leases.run('builders', () => ({ undo: knex('returned').delete() }));
  assert.deepEqual(await sql('SELECT array_agg(n ORDER BY n) FROM returned'), [1, 2]);
});

test('ordinary results are left alone', async () => {
  class Client {
    closed = new Promise(() => {});
    subscribe = fail;
  }
  const cycle = [];
  cycle.push(cycle);
  const withGetter = Object.defineProperty({}, 'body', { enumerable: true, get: fail });
  const data = [null, 'text', Buffer.alloc(9), Object.create(null), [{ id: 1 }], { changes: of(1) }, new Set([1])];
  for (const result of [...data, new Client(), [new Client()], { client: new Client() }, cycle, withGetter, fail])
    assert.equal(await leases.run('ordinary', () => result), true);
});
