// Callbacks that return their work instead of awaiting it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { drizzle } from 'drizzle-orm/node-postgres';
import { integer, pgTable } from 'drizzle-orm/pg-core';
import knexOf from 'knex';
import postgres from 'postgres';
import { legacy_createStore as createStore } from 'redux';
import { BehaviorSubject, Subject, connectable, defer, lastValueFrom, of } from 'rxjs';
import { createActor, createMachine } from 'xstate';

import { database, fail, leases, pool, sql, state } from './server.mjs';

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

test('the error for an Observable that has already run does not deny that, and the advice repeats nothing', async () => {
  let sends = 0;
  // ClientProxy.emit() of NestJS builds its result in this way.
  const emit = () => {
    const sent = connectable(
      defer(async () => ++sends),
      { connector: () => new Subject(), resetOnDisconnect: false },
    );
    sent.connect();
    return sent;
  };
  await assert.rejects(leases.run('emit', emit), /Observable, whose work may be unfinished/);
  assert.equal(await leases.run('emit', () => lastValueFrom(emit(), { defaultValue: undefined })), true);
  assert.equal(sends, 2);
});

const SUBSCRIBABLES = {
  'a Redux store': () => createStore((count = 0) => count),
  'an XState actor': () => createActor(createMachine({})).start(),
  'a Subject': () => new Subject(),
  'a BehaviorSubject': () => new BehaviorSubject(1),
};

for (const [name, create] of Object.entries(SUBSCRIBABLES))
  test(`a job that returns ${name} has succeeded`, async () => {
    assert.equal(await leases.run(name, { once: 'alone' }, create), true);
    assert.equal(await leases.run(name, { once: 'in an array' }, () => [create()]), true);
    assert.deepEqual(await outcomesOf(name), ['succeeded']);
  });

const COLLECTIONS = {
  'an array': (start) => [null, start(), start()],
  'nested arrays': (start) => [[start()], [[start()]]],
  'promises of arrays': (start) => [1, 2].map(async () => [start()]),
  'an array from another realm, as in Jest,': (start) => runInNewContext('[1, 2].map(async () => start())', { start }),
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

/** Tests a query builder whose then() executes the query each time. */
async function testBuilder(name, insert) {
  await sql('DROP TABLE IF EXISTS returned; CREATE TABLE returned (n int)');
  const refusal = { name: 'TypeError', message: /await it inside the callback, and do not return it/ };
  const awaitAndReturn = async () => {
    const writes = [1, 2].map(insert);
    await Promise.all(writes);
    return writes;
  };
  await assert.rejects(leases.run(name, awaitAndReturn), refusal);
  await assert.rejects(
    leases.run(name, { once: 'key' }, () => [insert(3)]),
    refusal,
  );
  assert.deepEqual(await outcomesOf(name), ['failed']);

  assert.equal(await leases.run(name, () => Promise.all([4, 5].map(insert))), true);
  assert.equal(await leases.run(name, () => insert(6)), true);
  assert.equal(await leases.run(name, () => ({ later: insert(7), rest: [insert(8)] })), true);
  assert.deepEqual(await sql('SELECT array_agg(n ORDER BY n) FROM returned'), [1, 2, 4, 5, 6]);
}

test('the Knex queries in an array are refused, and never executed', async (t) => {
  const knex = knexOf({ client: 'pg', connection: { database } });
  t.after(() => knex.destroy());
  await testBuilder('knex', (n) => knex('returned').insert({ n }));
});

test('the Drizzle queries in an array are refused, and never executed', async () => {
  const returned = pgTable('returned', { n: integer() });
  await testBuilder('drizzle', (n) => drizzle(pool).insert(returned).values({ n }));
});

test('the queries of postgres.js are native promises, and run once', async (t) => {
  const query = postgres({ database });
  t.after(() => query.end());
  await sql('DROP TABLE IF EXISTS returned; CREATE TABLE returned (n int)');
  await leases.run('postgres.js', async () => {
    const writes = [1, 2].map((n) => query`INSERT INTO returned VALUES (${n})`);
    await writes[0];
    return writes;
  });
  assert.deepEqual(await sql('SELECT array_agg(n ORDER BY n) FROM returned'), [1, 2]);
});

test('promises in a Map, Set or object neither fail the job nor prolong it', { timeout: 60_000 }, async (t) => {
  const rejected = Promise.reject(new Error('an earlier failure'));
  await Promise.allSettled([rejected]);
  const pending = new Promise((resolve) => t.after(() => resolve()));
  const results = {
    cache: new Map([['other', rejected]]).set('key', pending),
    set: new Set([rejected, pending]),
    settled: { sends: [rejected] },
    handle: { closed: pending },
  };
  for (const [once, result] of Object.entries(results))
    assert.equal(await leases.run('data', { once }, () => result), true);
  assert.deepEqual(await outcomesOf('data'), ['succeeded']);
});

test('the keys of an object are not listed, which would block the renewals if there were millions', async () => {
  assert.equal(await leases.run('large', () => new Proxy({}, { ownKeys: fail })), true);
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
