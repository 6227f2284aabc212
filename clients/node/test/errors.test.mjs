// Errors of the application that are falsy or cannot be printed.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import pg from 'pg';

import { lose } from 'pg-lease/testing';

import { database, fail, leases, open, sql, state } from './server.mjs';

class Unprintable extends Error {
  get message() {
    throw new RangeError('the object is detached');
  }
}

const ERRORS = {
  'an unprintable error': new Unprintable(),
  'an object without a prototype': Object.create(null),
  undefined: undefined,
};

const rejectsWith = (call, expected) => call.then(fail, (error) => assert.ok(error === expected, 'another error'));

for (const [name, error] of Object.entries(ERRORS)) {
  const reject = () => Promise.reject(error);

  test(`a job that throws ${name} has failed`, async () => {
    await rejectsWith(leases.run(name, { once: 'key' }, reject), error);
    assert.equal(await sql('SELECT state FROM lease_runs WHERE name = $1', name), 'failed');
    assert.equal(await state(name), 'free, released');
  });

  test(`the caller gets ${name} that the job throws after a loss`, async () => {
    const run = leases.run(`lost with ${name}`, () => {
      lose(leases, `lost with ${name}`);
      throw error;
    });
    await rejectsWith(run, error);
  });

  test(`the process survives if onEvent throws ${name}`, async (t) => {
    const [own, lines] = open(t, { database }, { onEvent: reject });
    await own.run(name, () => {});
    await own.close();
    assert.match(lines[0], /^onEvent failed: /);
  });
}

test('a connection is not used if its hook rejects with a falsy value', async (t) => {
  const [own] = open(t, new pg.Pool({ database, onConnect: () => Promise.reject('') }));
  await assert.rejects(own.run('unprepared', fail), /could not connect/);
});
