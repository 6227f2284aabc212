// Renewals of a long TTL, in the cases that the conformance scenarios lack. The tests run concurrently, because each
// has to wait 10 s for its first renewal.
import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { Socket } from 'node:net';
import { describe, test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';

import { database, open, sql } from './server.mjs';

/** Holds a lease with a long TTL until its first renewal has succeeded, and returns the log. */
async function holdUntilRenewed(t, source, onHeld = () => {}) {
  const events = new EventEmitter();
  const [own, lines] = open(t, source, { onEvent: ({ kind }) => events.emit(kind) });
  await own.run(t.name, { ttl: 600_000 }, ({ signal }) => Promise.all([once(events, 'renewal', { signal }), onHeld()]));
  return lines;
}

/** A hook for new connections that makes each renewal take 7 s, which exceeds the renewal timeout. */
function slowRenewals(client) {
  const query = client.query.bind(client);
  client.query = (statement, done) =>
    query(
      statement,
      statement.text.includes('.lease_renew_each(')
        ? (...result) => void setTimeout(7000).then(() => done(...result))
        : done,
    );
}

describe('a long TTL', { concurrency: true, timeout: 90_000 }, () => {
  test('a slow renewal is repeated on a new connection, with more time', async (t) => {
    assert.deepEqual(await holdUntilRenewed(t, { database, onConnect: slowRenewals }), [
      `could not renew lease "${t.name}": the server did not answer in time`,
    ]);
  });

  test("a slow renewal keeps its connection after the pool's user has changed", async (t) => {
    await sql('CREATE ROLE outgoing LOGIN; CREATE ROLE incoming LOGIN');
    const pool = new pg.Pool({ database, user: 'outgoing', onConnect: slowRenewals });
    assert.deepEqual(await holdUntilRenewed(t, pool, () => void (pool.options.user = 'incoming')), []);
  });

  test('a slow renewal keeps its connection if the settings have a single stream', async (t) => {
    assert.deepEqual(await holdUntilRenewed(t, { database, stream: new Socket(), onConnect: slowRenewals }), []);
  });

  test('a connect that hangs does not hold up the next one for more than 10 s', async (t) => {
    const clients = [];
    let overlaps = false;
    const connect = async () => {
      const client = new pg.Client({ database });
      const count = clients.push(client);
      if (count === 2 || count === 3) client.connect = () => new Promise(() => {});
      if (count === 4) overlaps = !clients[2].connection.stream.destroyed;
      return client;
    };
    await holdUntilRenewed(t, connect, () => clients[0].end());
    assert.ok(overlaps, 'the second retry was still waiting');
    assert.ok(clients[2].connection.stream.destroyed);
  });
});
