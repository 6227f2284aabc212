// Roles that may execute only some of the functions.
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import pg from 'pg';

import { fail, open, sql } from './server.mjs';

const database = 'privileges';
await sql(`CREATE DATABASE ${database}`);
const admin = await new pg.Client({ database, options: '-c search_path="Locks"' }).connect();
after(() => admin.end());
await admin.query('CREATE SCHEMA "Locks"; GRANT USAGE ON SCHEMA "Locks" TO PUBLIC');
await admin.query(
  process.env.HOSTED
    ? readFileSync(new URL('../../../sql/lease-hosted-plain.sql', import.meta.url), 'utf8')
    : 'CREATE EXTENSION lease',
);
await admin.query('REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA "Locks" FROM PUBLIC');

async function openWithout(t, user, functions, options) {
  await admin.query(`CREATE ROLE "${user}" LOGIN; GRANT EXECUTE ON ALL ROUTINES IN SCHEMA "Locks" TO "${user}";
    REVOKE EXECUTE ON FUNCTION ${functions} FROM "${user}"`);
  return open(t, { database, user }, options)[0];
}

test('every kind of call is refused with the same GRANT, and works after it', async (t) => {
  const own = await openWithout(t, 'My App', 'lease_renew, lease_release_nowait');
  const grant = 'GRANT EXECUTE ON FUNCTION "Locks".lease_renew, "Locks".lease_release_nowait TO "My App"';
  const refusal = { code: '42501', message: `the role lacks privileges: run ${grant}` };
  const callAll = (job) => [
    own.run('batched 1', job),
    own.run('batched 2', job),
    own.run(['left', 'right'], job),
    own.run('waiting', { wait: Infinity }, job),
    own.run('kept', { keep: 1 }, job),
    own.run('recorded', { once: 'key' }, job),
  ];
  await Promise.all([...callAll(fail), own.acquire('acquired')].map((call) => assert.rejects(call, refusal)));
  assert.equal((await admin.query('SELECT FROM leases')).rowCount, 0);
  await admin.query(grant);
  assert.deepEqual(await Promise.all(callAll(() => {})), Array(6).fill(true));
});

test('the GRANT is enough to release a lease whose fenced transaction is still open', async (t) => {
  const own = await openWithout(t, 'fencing', 'lease_release_each, lease_release_nowait');
  const client = await new pg.Client({ database, user: 'fencing' }).connect();
  t.after(() => client.end());
  await admin.query(await own.run('fenced', fail).catch(({ message }) => message.replace(/.*: run /, '')));
  await client.query('BEGIN');
  assert.equal(await own.run('fenced', { ttl: 600_000 }, (lease) => lease.fence(client)), true);
  await client.query('COMMIT');
  assert.equal(await own.run('fenced', { wait: 30_000 }, () => {}), true);
});

test('only a run needs to record, and it sees a GRANT that follows the connection', async (t) => {
  const own = await openWithout(t, 'unrecorded', 'lease_run_finish, lease_renew_all, lease_try_each');
  const plain = await Promise.all(
    ['plain', ['plain 1', 'plain 2'], 'plain 3'].map((names) => own.run(names, () => {})),
  );
  assert.deepEqual(plain, [true, true, true]);
  await assert.rejects(
    own.run('late grant', { once: 'key' }, fail),
    /FUNCTION "Locks".lease_run_finish TO unrecorded$/,
  );
  await admin.query('GRANT EXECUTE ON FUNCTION lease_run_finish TO unrecorded');
  assert.equal(await own.run('late grant', { once: 'key' }, () => {}), true);
});

test('a running job reconnects and keeps its lease while new calls are refused', async (t) => {
  const events = new EventEmitter();
  const own = await openWithout(t, 'revoked', 'lease_try_any', { onEvent: ({ kind }) => events.emit(kind) });
  const ran = await own.run('running', { ttl: 6000, once: 'key' }, async () => {
    await admin.query('REVOKE EXECUTE ON FUNCTION lease_recovery_end FROM revoked');
    await sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'revoked'");
    await assert.rejects(own.run('new', fail), /lease_recovery_end TO revoked$/);
    await once(events, 'renewal');
  });
  assert.equal(ran, true);
});
