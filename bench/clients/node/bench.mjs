// The program of bench/clients/README.md for Node.js. The Redis lock is redlock over ioredis.
import { createInterface } from 'node:readline';
import Redis from 'ioredis';
import pg from 'pg';
import Redlock from 'redlock';

import { Leases } from 'pg-lease';

const MAIN = 4; // the number of the main task, after those of the workers that use SQL
const leases = new Leases();
const clients = [];
let redlock;
const nothing = () => {};

/** Each returns `locked` for a worker. */
const contenders = {
  library: () => (name, body) => leases.run(name, body),

  async sql(worker) {
    const db = (clients[worker] ??= await new pg.Client().connect());
    return async (name, body) => {
      const values = [name, `worker ${worker}`];
      if (!(await db.query("SELECT lease_try($1, $2, '30 s')", values)).rows[0].lease_try) return false;
      await body();
      await db.query('SELECT lease_release($1, $2)', values);
      return true;
    };
  },

  redis() {
    redlock ??= new Redlock([new Redis(process.env.REDIS_URL)], { retryCount: 0 });
    return async (name, body) => {
      const lock = await redlock.lock(name, 30_000).catch((error) => {
        if (error.name !== 'LockError') throw error;
      });
      if (!lock) return false;
      await body();
      await lock.unlock();
      return true;
    };
  },
};

async function measure(kind, contender, count, seconds) {
  const workers = await Promise.all(Array.from({ length: count }, (_, i) => contender(i)));
  const began = performance.now();
  const elapsed = () => (performance.now() - began) / 1000;
  let calls = 0;
  let granted = 0;
  const repeat = async (locked, i) => {
    const body = kind === 'nested' ? () => locked(`b${i}`, nothing) : nothing;
    for (; elapsed() < seconds; calls++) if (await locked(`a${i}`, body)) granted++;
  };
  await Promise.all(workers.map(repeat));
  return `${calls} ${granted} ${elapsed()}`;
}

const endsOfWork = []; // keeps the garbage collector from work that never ends

async function hold(count) {
  for (let i = 0; i < count; i++)
    await new Promise((isHeld, fails) => {
      leases.run(`held${i}`, () => new Promise((end) => isHeld(endsOfWork.push(end)))).then(fails);
    });
  globalThis.gc();
  return 'held';
}

async function answer(kind, name, count, seconds) {
  if (kind === 'hold') return hold(Number(name));
  let result;
  const body = async () => (result = await measure(kind, contenders[name], Number(count), Number(seconds)));
  await (kind === 'failed' ? (await contenders[name](MAIN))('a0', body) : body());
  return result;
}

globalThis.gc();
console.log(`${process.pid} ${Object.keys(contenders).join(' ')}`);
for await (const line of createInterface({ input: process.stdin })) console.log(await answer(...line.split(' ')));
process.exit();
