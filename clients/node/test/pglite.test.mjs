// The library with PGlite, where all connections share one server session.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { setFlagsFromString } from 'node:v8';
import { PGlite } from '@electric-sql/pglite';
import { PGLiteSocketServer } from '@electric-sql/pglite-socket';

import { Leases } from 'pg-lease';

setFlagsFromString('--liftoff-only'); // optimizing the WebAssembly would take longer than the test

test('PGlite serves several connections behind its socket server, with waits: 0', async (t) => {
  const db = await PGlite.create();
  await db.exec(readFileSync(new URL('../../../sql/lease-hosted-plain.sql', import.meta.url), 'utf8'));
  const server = new PGLiteSocketServer({ db, host: '127.0.0.1', port: 0, maxConnections: 20 });
  await server.start();
  const [first, second] = [1, 2].map(
    () => new Leases(`postgres://postgres@${server.getServerConn()}/postgres`, { waits: 0 }),
  );
  t.after(async () => {
    await Promise.all([first.close(), second.close()]);
    await server.stop();
    await db.close();
  });

  const lease = await first.acquire('order');
  assert.equal(await second.run('order', { wait: 300 }, assert.fail), false);
  const waiter = second.run('order', { wait: Infinity, once: 'key' }, () => {});
  await lease.release();
  assert.equal(await waiter, true);
});
