// The application of ../README.md, with a pg.Pool.
import { AsyncLocalStorage } from 'node:async_hooks';
import { createInterface } from 'node:readline';
import pg from 'pg';
import { Leases } from 'pg-lease';

const pool = new pg.Pool({ user: process.env.PGUSER, max: Number(process.env.POOL_SIZE), idleTimeoutMillis: 0 });
const leases = new Leases(pool);
const gates = new Map();
const tenant = new AsyncLocalStorage();

if (process.env.POOL_HOOK) {
  pool.on('acquire', () => {
    if (!tenant.getStore()) throw new Error('this context has no tenant');
  });
}

/** @param {string[]} words */
const tell = (...words) => console.log(Date.now() / 1000, ...words);

/**
 * Borrows a client, and closes those of an earlier login.
 * @returns {Promise<pg.PoolClient>}
 */
async function borrow() {
  for (;;) {
    const db = await pool.connect();
    if (db.user === pool.options.user) return db;
    db.release(true);
  }
}

/** @param {(db: pg.PoolClient) => Promise<void>} work */
async function transaction(work) {
  const db = await borrow();
  try {
    await db.query(`BEGIN; ${process.env.POOL_QUERY}`);
    await work(db);
    await db.query('COMMIT');
  } catch (error) {
    db.release(true);
    throw error;
  }
  db.release();
}

/**
 * @param {string[]} steps
 * @param {import('pg-lease').Lease} [lease]
 * @param {pg.PoolClient} [db]
 * @returns {Promise<void>}
 */
async function perform([step, ...rest], lease, db) {
  if (!step) return;
  const [verb, name, ttl, wait] = step.split(':');
  switch (verb) {
    case 'lease':
      if (await leases.run(name, { ttl: 1000 * ttl, wait: 1000 * wait }, (held) => perform(rest, held, db))) return;
      throw new Error('not acquired');
    case 'begin':
      return transaction((begun) => perform(rest, lease, begun));
    case 'fence':
      await lease.fence(db);
      break;
    case 'pause':
      tell('paused', name);
      await new Promise((resolve) => gates.set(name, [...(gates.get(name) ?? []), resolve]));
      break;
    case 'resume':
      for (const resolve of gates.get(name)) resolve();
      break;
    case 'login':
      pool.options.user = name;
      break;
    case 'tenant':
      return tenant.run(name, () => perform(rest, lease, db));
    case 'close':
      await pool.end();
      break;
    default:
      throw new Error(step);
  }
  return perform(rest, lease, db);
}

for await (const line of createInterface({ input: process.stdin })) {
  const [request, ...steps] = line.split(' ');
  perform(steps).then(
    () => tell('end', request, 'done'),
    (error) => tell('end', request, String(error).replaceAll('\n', ' ')),
  );
}
