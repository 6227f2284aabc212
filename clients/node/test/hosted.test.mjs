// Which of the library's release statements ask the hosted script to skip the WAL flush.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, test } from 'node:test';
import pg from 'pg';

import { open, sql } from './server.mjs';

const database = 'hosted_releases';
await sql(`CREATE DATABASE ${database}`);
const admin = await new pg.Client({ database }).connect();
after(() => admin.end());
await admin.query(readFileSync(new URL('../../../sql/lease-hosted-plain.sql', import.meta.url), 'utf8'));

/** Returns a Leases object, its log, and whether each of its release statements was 'async' or 'ordinary'. */
function observe(t) {
  const sent = [];
  class Client extends pg.Client {
    query(statement, done) {
      if (statement.text.includes('release_async(')) sent.push('async');
      if (/lease_release\w*\(/.test(statement.text)) sent.push('ordinary');
      return super.query(statement, done);
    }
  }
  return [...open(t, () => new Client({ database, user: 'app' })), sent];
}

const RELEASES = {
  'one lease': (leases, name, options) => leases.run(name, options, () => {}),
  'a list': (leases, name, options) => leases.run([name, `${name} 2`], options, () => {}),
  'a batch': async (leases, name, options) => {
    const held = await Promise.all([leases.acquire(`${name} 2`), leases.acquire(name, options)]);
    await Promise.all(held.map((lease) => lease.release()));
  },
};

const stateOf = async (name) => (await admin.query('SELECT state FROM leases WHERE name = $1', [name])).rows[0].state;

for (const [kind, release] of Object.entries(RELEASES)) {
  test(`the release of ${kind} is asynchronous unless it has a keep`, async (t) => {
    const [own, , sent] = observe(t);
    await release(own, kind, { keep: 0 });
    assert.equal(await stateOf(kind), 'free');
    await release(own, kind, { keep: 600_000 });
    assert.equal(await stateOf(kind), 'cooling');
    assert.deepEqual(sent, ['async', 'ordinary']);
  });

  test(`the release of ${kind} gives up its prepared statement once the function is revoked`, async (t) => {
    const [own, lines, sent] = observe(t);
    const name = `${kind}, revoked`;
    await release(own, name, {});
    await admin.query('REVOKE EXECUTE ON FUNCTION lease_internal.release_async FROM PUBLIC');
    t.after(() => admin.query('GRANT EXECUTE ON FUNCTION lease_internal.release_async TO PUBLIC'));
    await release(own, name, {});
    await release(own, name, {});
    assert.equal(await stateOf(name), 'free');
    assert.deepEqual(sent, ['async', 'async', 'ordinary', 'ordinary']);
    assert.deepEqual(lines, []);
  });
}

test('a release that shares its statement with an attempt is an ordinary one', async (t) => {
  const [own, , sent] = observe(t);
  const lease = await own.acquire('released');
  await Promise.all([lease.release(), own.run('attempted', () => {})]);
  assert.deepEqual(sent, ['ordinary', 'async']);
});
