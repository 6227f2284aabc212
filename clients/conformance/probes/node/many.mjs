// The mode `many` of clients/conformance/README.md.
import { EventEmitter, once } from 'node:events';
import { writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import pg from 'pg';

import { Leases, NotAcquired } from 'pg-lease';

import { OwnError, connect, log, outcomeOf, tell } from './common.mjs';

const { PROBE_CONNECTIONS, PROBE_EVENTS, PROBE_POOL, PROBE_WAITS } = process.env;
const pool = PROBE_POOL && new pg.Pool({ max: Number(PROBE_POOL) });
if (pool) pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}));
const leases = new Leases(pool || {}, {
  log,
  onEvent: PROBE_EVENTS && printEvent,
  connections: PROBE_CONNECTIONS && Number(PROBE_CONNECTIONS),
  waits: PROBE_WAITS && Number(PROBE_WAITS),
});
const ordersById = new EventEmitter().setMaxListeners(0);
const calls = new Map(); // an AbortController for each ID
const transactions = new Map(); // the client of the order `fence`, by ID

function printEvent({ kind, name, token, latency }) {
  writeSync(2, `event ${kind} ${name} ${token} ${latency / 1000}\n`);
}

async function connected(action) {
  const db = await connect();
  await action(db).finally(() => db.end());
}

const steps = {
  check(lease, id) {
    try {
      lease.check();
    } catch {
      return;
    }
    tell('passed', id);
  },
  fail: () => Promise.reject(new OwnError('the work failed')),
  release: (lease) => lease.release(),
  finish: (lease) =>
    connected(async (db) => {
      await db.query('BEGIN');
      await db.query('INSERT INTO written VALUES ($1)', [lease.token]);
      await lease.finish(db);
      await db.query('COMMIT');
    }),
  async fence(lease, id) {
    const db = await connect();
    transactions.set(id, db);
    await db.query('BEGIN');
    await (lease.runKey ? lease.finish(db) : lease.fence(db));
  },
  await: () => leases.run('inner', { wait: 60_000 }, () => {}),
  hand_over: (lease) => connected((db) => lease.handOver(db)),
  note: (lease) => connected((db) => lease.setNote(db, 'note').catch(outcomeOf)),
  nest: (lease) => leases.run(lease.names, { wait: 1000 }, () => {}),
};

async function commit(db) {
  await db.query('COMMIT');
  await db.end();
}

function optionOf(word) {
  const [, name, value] = word.match(/(.*?)=(.*)/);
  if (name === 'zone' || name === 'once') return [name, value];
  return [name.replace(/_(.)/, (_, letter) => letter.toUpperCase()), Number(value) * (name === 'attempts' ? 1 : 1000)];
}

/** Returns the callback of an ID. All its calls share one queue of orders, and `stopsWhenTold` makes them fail then. */
function jobOf(id, { stopsWhenTold = false } = {}) {
  const orders = [];
  ordersById.on(`job ${id}`, (order) => orders.push(order));
  return async (lease) => {
    const signal = stopsWhenTold ? lease.signal : undefined;
    lease.signal.addEventListener('abort', () => tell('told', id));
    tell('held', id, [...lease.tokens.values()].join(), ...(lease.runKey ? [lease.runKey, lease.runAttempt] : []));
    for (;;) {
      if (orders.length === 0) await once(ordersById, `job ${id}`, { signal });
      const order = orders.shift();
      if (order === 'return') return;
      await steps[order](lease, id);
      tell('did', id);
    }
  };
}

async function schedule(id, name, options) {
  const { signal } = calls.set(id, new AbortController()).get(id);
  const result = leases.schedule(name, { ...options, signal }, jobOf(id, { stopsWhenTold: true }));
  tell('end', id, await result.then(() => 'done', outcomeOf));
}

async function run(id, names, options) {
  const { signal } = calls.set(id, new AbortController()).get(id);
  const result = leases.run(names, { ...options, signal }, jobOf(id));
  const ofError = (error) => (error === signal.reason ? 'busy' : outcomeOf(error));
  tell('end', id, await result.then((hasRun) => (hasRun ? 'done' : 'busy'), ofError));
}

async function acquire(id, names, options) {
  const result = leases.acquireOrThrow(names, options).then((lease) => lease.release());
  const ofError = (error) => {
    if (!(error instanceof NotAcquired)) return outcomeOf(error);
    return error.recoveryEnd ? `recovering ${error.recoveryEnd / 1000}` : 'busy';
  };
  tell('end', id, await result.then(() => 'done', ofError));
}

async function borrow(id) {
  const returned = once(ordersById, `job ${id}`);
  const result = pool.connect().then(async (client) => {
    tell('held', id);
    await returned;
    client.release();
  });
  tell('end', id, await result.then(() => 'done', outcomeOf));
}

async function releaseAll(owner) {
  tell('end', owner, await leases.releaseAll(owner).then(() => 'done', outcomeOf));
}

export async function obeyOrders(ttl) {
  const lines = createInterface({ input: process.stdin });
  process.once('SIGTERM', () => leases.close().then(() => process.exit()));
  tell('ready');
  for await (const line of lines) {
    const [order, id, names, ...words] = line.split(' ');
    const options = { ttl, ...Object.fromEntries(words.map(optionOf)) };
    if (order === 'run') void run(id, names.split(','), options);
    else if (order === 'schedule') void schedule(id, names, options);
    else if (order === 'acquire') void acquire(id, names.split(','), options);
    else if (order === 'borrow') void borrow(id);
    else if (order === 'release_all') void releaseAll(id);
    else if (order === 'cancel') calls.get(id).abort();
    else if (order === 'commit') void commit(transactions.get(id));
    else if (order === 'close') void leases.close().then(() => tell('closed'));
    else ordersById.emit(`job ${id}`, order);
  }
  process.exit();
}
