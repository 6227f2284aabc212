// Where the connections come from, and how many there are.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import dns from 'node:dns';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { Socket, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { inspect } from 'node:util';
import pg from 'pg';

import { Leases } from 'pg-lease';

import { breakLease, database, db, fail, holdElsewhere, open, pool, queued, sql, state, until } from './server.mjs';

const roleOf = (name) => sql('SELECT role::text FROM leases WHERE name = $1', name);
const sessionsOf = (name) => `(SELECT count(*)::int FROM pg_stat_activity WHERE application_name = '${name}')`;

test('a pool and its options give their password, also while the work uses the whole pool', async (t) => {
  const small = new pg.Pool({ database, user: 'secret', password: 'right', max: 1 });
  const client = await small.connect();
  for (const source of [small, small.options]) assert.equal(await open(t, source)[0].run('password', () => {}), true);
  assert.equal(await roleOf('password'), 'secret');
  client.release();
  await small.end();
});

test('the hooks of a pool prepare the connections of the library', async (t) => {
  const setRole = (client) => client.query('SET ROLE app');
  const pools = {
    hook: new pg.Pool({ database, onConnect: setRole }),
    verify: new pg.Pool({ database, verify: (client, done) => client.query('SET ROLE app', done) }),
    listener: new pg.Pool({ database }).on('connect', setRole),
  };
  for (const [name, source] of Object.entries(pools)) {
    await open(t, source)[0].run(name, () => {});
    assert.equal(await roleOf(name), 'app');
  }
});

test('a transaction that a hook leaves open gets a warning, and is not committed', async (t) => {
  const [own, lines] = open(t, new pg.Pool({ database, onConnect: (client) => client.query('BEGIN') }));
  assert.equal(await own.run('uncommitted', () => {}), true);
  await own.close();
  assert.equal(await sql("SELECT count(*) FROM leases WHERE name = 'uncommitted'"), '0');
  assert.match(lines.join(), /^a new connection has an open transaction/);
});

test('the setting binary does not change the results', async (t) => {
  const settings = { database, binary: true };
  for (const source of [settings, new pg.Pool(settings), () => new pg.Client(settings)]) {
    const [own] = open(t, source);
    const checkToken = async ({ name, owner, token }) =>
      assert.equal(token, await sql('SELECT lease_token($1, $2)', name, owner));
    const results = await Promise.all(['binary 1', 'binary 2'].map((name) => own.run(name, checkToken)));
    assert.deepEqual([...results, await own.run('binary 3', checkToken)], [true, true, true]);
  }
});

test('a function is asked for each connection, so the password may change', async (t) => {
  let password;
  const client = () => new pg.Client({ database, user: 'secret', password });
  for (const source of [
    client,
    () => client().connect(),
    { database, user: 'secret', password: async () => password },
  ]) {
    const [own] = open(t, source);
    password = 'expired';
    await assert.rejects(own.run('rotated', fail), { code: '28P01' });
    password = 'right';
    assert.equal(await own.run('rotated', () => {}), true);
  }
});

test('a function that returns no client of its own fails the call', async (t) => {
  for (const source of [() => {}, () => pool.connect()])
    await assert.rejects(
      open(t, source)[0].run('none', { wait: Infinity }, fail),
      /the function passed to Leases must return a new pg.Client/,
    );
  assert.equal(pool.idleCount, pool.totalCount);
});

test('a login that hangs fails the call, and connectionTimeoutMillis allows one of more than 10 s', async (t) => {
  const password = () => setTimeout(10_500, 'right');
  const slow = { database, user: 'secret', password, connectionTimeoutMillis: 60_000 };
  const patient = [slow, new pg.Pool(slow), () => new pg.Client(slow)].map((source, i) =>
    open(t, source)[0].run(`slow login ${i}`, { ttl: 6000 }, () => {}),
  );
  let connects = 0;
  const [own] = open(t, () => new Promise(() => connects++), { connections: 1 });
  await Promise.all(['a', 'b', 'c'].map((name) => assert.rejects(own.run(name, { ttl: 1000 }, fail), /in time/)));
  assert.deepEqual(await Promise.all(patient), [true, true, true]);
  assert.equal(connects, 1, 'the calls in the queue fail with the first');
});

test('the cancel request follows the option stream', async (t) => {
  const path = `${process.env.LEASE_SOCKET_DIR}/.s.PGSQL.${process.env.PGPORT}`;
  let answers = '';
  class Tunnel extends Socket {
    connect() {
      return super.connect(path).on('data', (data) => (answers += data));
    }
  }
  const [own] = open(t, { database, host: `${process.env.LEASE_SOCKET_DIR}/missing`, stream: () => new Tunnel() });
  const stop = new AbortController();
  await holdElsewhere('tunnel');
  const waiting = own.run('tunnel', { wait: Infinity, signal: stop.signal }, fail);
  await queued('tunnel');
  stop.abort();
  await assert.rejects(waiting, { name: 'AbortError' });
  assert.match(answers, /C57014/);
});

test('a renewal without an answer gets more time at each try, although logins are quick', async (t) => {
  class SlowRenewals extends Socket {
    emit(event, data, ...rest) {
      // The description of the answer names its column.
      if (event !== 'data' || !data.includes('unnest')) return super.emit(event, data, ...rest);
      this.pause();
      void setTimeout(800).then(() => super.emit(event, data) && this.resume());
    }
  }
  const { promise: isRenewed, resolve } = Promise.withResolvers();
  const onEvent = ({ kind }) => kind === 'renewal' && resolve();
  const [own] = open(t, { database, stream: () => new SlowRenewals() }, { onEvent });
  const ran = await own.run('slow leader', { ttl: 9000 }, (lease) =>
    own.run('beside it', { ttl: 1000 }, () => Promise.race([isRenewed, once(lease.signal, 'abort')])).catch(() => {}),
  );
  assert.equal(ran, true);
});

test('releases that fail together have one line in the log', async (t) => {
  const clients = [];
  const [own, lines] = open(t, () => clients[clients.push(new pg.Client({ database })) - 1], { connections: 1 });
  const refuseWrites = () =>
    Promise.allSettled(clients.map((client) => client.query('SET default_transaction_read_only = on')));
  await own.run('outer release', () => own.run('inner release', refuseWrites).then(refuseWrites));
  assert.equal(lines.length, 1);
  assert.match(lines[0], /^could not release lease "inner release": .*read-only/);
  assert.equal(await state('outer release'), 'free, released');
});

test('a burst of 1,000 calls keeps to the limit of connections, and close() ends them', async (t) => {
  const [own, lines] = open(t, { database, application_name: 'burst', connections: 2 });
  const results = await Promise.all(Array.from({ length: 1000 }, (_, i) => own.run(`burst ${i}`, () => {})));
  assert.ok(results.every(Boolean));
  assert.ok((await sql(`SELECT ${sessionsOf('burst')}`)) <= 3);
  await own.close();
  await until(`${sessionsOf('burst')} = 0`);
  await assert.rejects(own.run('burst', fail), /closed/);
  assert.deepEqual(lines, []);
});

test('at a full server, a call waits for the connection of another, and fails if there is none', async (t) => {
  await sql('CREATE ROLE scarce LOGIN CONNECTION LIMIT 1');
  const clients = [];
  const source = () => clients[clients.push(new pg.Client({ database, user: 'scarce' })) - 1];
  const [own] = open(t, source);
  await db.query('BEGIN; LOCK dist_lock');
  const first = own.run('first at a full server', () => {});
  await until("EXISTS (SELECT FROM pg_stat_activity WHERE usename = 'scarce' AND wait_event_type = 'Lock')");
  const second = own.run('second at a full server', () => {}).catch((error) => error);
  while (!clients[1]?.connection.stream.destroyed) await setTimeout(10);
  await db.query('COMMIT');
  assert.deepEqual([await first, await second], [true, true]);

  const [late] = open(t, source);
  await Promise.all([1000, 2000].map((ttl) => assert.rejects(late.run('late', { ttl }, fail), { code: '53300' })));
});

test('the oldest name beyond the limit of waits gets the next free connection', async (t) => {
  const [own] = open(t, { database }, { waits: 1, connections: 1 });
  const names = ['first', 'second', 'third'];
  for (const name of names) await holdElsewhere(name);
  const runs = names.map((name) => own.run(name, { wait: Infinity }, () => {}));
  for (const name of names) {
    await until(`EXISTS (SELECT FROM lease_waiters WHERE name = '${name}' AND pid IS NOT NULL)`);
    assert.equal(await sql("SELECT count(pid) FROM lease_waiters WHERE kind = 'acquire'"), '1');
    await breakLease(name);
  }
  assert.deepEqual(await Promise.all(runs), [true, true, true]);
});

for (const waits of [0, 1, Infinity])
  test(`with waits ${waits}, tasks that wait and give up at random never overlap, and leave no lease`, async (t) => {
    let seed = 7;
    const random = (below) => (seed = (seed * 48271) % 2147483647) % below;
    const owners = [0, 1].map(() => open(t, { database }, { waits })[0]);
    const busy = new Set();
    const work = async ({ names }) => {
      for (const name of names) assert.ok(!busy.has(name) && busy.add(name));
      await setTimeout(2);
      for (const name of names) busy.delete(name);
    };
    const task = async () => {
      const signal = random(3) ? undefined : AbortSignal.timeout(random(300));
      const run = owners[random(2)].run(
        [`random ${random(3)}`, `random ${random(3)}`],
        { ttl: 600_000, wait: 60_000, signal },
        work,
      );
      assert.equal(await run.catch((error) => error === signal?.reason || error), true);
    };
    await Promise.all(Array.from({ length: 60 }, task));
    await until("NOT EXISTS (SELECT FROM leases WHERE name ~ '^random' AND state = 'held')");
  });

test('a Leases object for each request does not fill the server, and lasting ones keep their connections', async (t) => {
  const requests = new pg.Pool({ database, application_name: 'request' });
  for (let i = 0; i < 120; i++) assert.equal(await open(t, requests)[0].run('request', () => {}), true);
  await until(`${sessionsOf('request')} <= 5`);

  let logins = 0;
  const lasting = Array.from({ length: 8 }, () => open(t, () => ++logins && new pg.Client({ database }))[0]);
  const useAll = async () => {
    logins = 0;
    for (const own of lasting) await own.run('lasting', () => {});
  };
  for (let round = 0; round < 3; round++) await useAll();
  assert.equal(logins, 0);
});

test('no error shows the password of a URL', async () => {
  const { PGHOST, PGPORT } = process.env;
  for (const rest of [`${PGHOST}:${PGPORT}/jobs`, `${PGHOST}:port/jobs`]) {
    const run = async () => new Leases(`postgresql+other://secret:hunter2@${rest}`).run('url', fail);
    await assert.rejects(run, (error) => !inspect(error).includes('hunter2'));
  }
});

test('the error for a list of hosts says what to use instead', async (t) => {
  const message = /pg accepts no list of hosts: use one DNS name or proxy/;
  t.mock.method(dns, 'lookup', (hostname, options, done) => {
    setImmediate(done, Object.assign(new Error(`getaddrinfo ENOTFOUND ${hostname}`), { code: 'ENOTFOUND', hostname }));
  });
  for (const source of [{ host: 'a,b' }, 'postgres://a,b/jobs', () => new pg.Client({ host: 'a,b' })])
    await assert.rejects(open(t, source)[0].run('hosts', fail), { code: 'ENOTFOUND', message });
  assert.throws(() => new Leases('postgres://app:secret@a:5432,b:5432/jobs'), { name: 'TypeError', message });
  assert.throws(() => new Leases('postgres://app:one,two@a:port/jobs'), /Invalid URL/);
});

test('pgbouncer survives a wait that is aborted while the server is silent', async (t) => {
  const folder = mkdtempSync(`${tmpdir()}/pgbouncer`);
  const sockets = [];
  let isSilent = false;
  const relay = createServer((near) => {
    sockets.push(near.on('error', () => {}));
    if (isSilent) return;
    const far = connect(process.env.PGPORT, process.env.PGHOST).on('error', () => {});
    sockets.push(near.pipe(far));
    far.pipe(near);
  }).listen(0, '127.0.0.1');
  const free = createServer().listen(0, '127.0.0.1');
  await Promise.all([once(relay, 'listening'), once(free, 'listening')]);
  const { port } = free.address();
  free.close();
  const settings = `[databases]
    jobs = host=127.0.0.1 port=${relay.address().port} user=postgres
    [pgbouncer]
    listen_addr = 127.0.0.1
    listen_port = ${port}
    unix_socket_dir =
    auth_type = any
    server_login_retry = 0
    pool_mode = transaction
    ${process.getuid() === 0 ? 'user = nobody' : ''}`;
  writeFileSync(`${folder}/settings`, settings.replace(/^ +/gm, ''));
  const pooler = spawn('pgbouncer', [`${folder}/settings`], { env: { PATH: `${process.env.PATH}:/usr/sbin` } });
  t.after(() => {
    pooler.kill('SIGKILL');
    relay.close();
    for (const socket of sockets) socket.destroy();
    rmSync(folder, { recursive: true });
  });
  await once(pooler.stderr, 'data');

  await holdElsewhere('bounced');
  for (const waits of [1, undefined]) {
    const [own] = open(t, { database, port }, { waits });
    const stop = new AbortController();
    const waiting = own.run('bounced', { ttl: 1000, wait: Infinity, signal: stop.signal }, fail);
    await until(`EXISTS (SELECT FROM lease_waiters WHERE name = 'bounced' AND (pid IS NULL) = ${!waits})`);
    isSilent = true;
    stop.abort();
    await assert.rejects(waiting, { name: 'AbortError' });
    isSilent = false;
    for (const socket of sockets) socket.destroy();
    assert.equal(await own.run('after the silence', { wait: 10_000 }, () => {}), true);
  }
  assert.equal(pooler.signalCode ?? pooler.exitCode, null);
});
