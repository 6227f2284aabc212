// The program of bench/clients/README.md for Node.js. The Redis lock is redlock over ioredis, which needs no pool.
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';

const TTL = 30_000;
const REQUEST_WAIT = 10_000;
const LONGEST_SLEEP = 20;
const [contender, count] = process.argv.slice(2);

/** Each returns `locked(worker, name, body, wait)`, whose result tells whether it got the lock. */
const contenders = {
  async library() {
    const { Leases } = await import('pg-lease');
    const leases = new Leases();
    return (worker, name, body, wait) => (wait ? leases.run(name, { wait }, body) : leases.run(name, body));
  },

  async redis() {
    const { default: Redis } = await import('ioredis');
    const { default: Redlock } = await import('redlock');
    const clients = [new Redis(process.env.REDIS_URL)];
    const [trying, waiting] = [0, -1].map((retryCount) => new Redlock(clients, { retryCount }));
    return async (worker, name, body, wait) => {
      const lock = await (wait ? waiting : trying).lock(name, TTL);
      await body();
      await lock.unlock();
      return true;
    };
  },

  async shedlock() {
    const { default: pg } = await import('pg');
    const clients = await Promise.all(Array.from({ length: count }, () => new pg.Client().connect()));
    const take = `UPDATE shedlock SET lock_until = clock_timestamp() + '30 s', locked_at = clock_timestamp(), locked_by = $2
      WHERE name = $1 AND lock_until <= clock_timestamp()`;
    const release = 'UPDATE shedlock SET lock_until = clock_timestamp() WHERE name = $1 AND locked_by = $2';
    return async (worker, name, body) => {
      const values = [name, `worker ${worker}`];
      if ((await clients[worker].query(take, values)).rowCount === 0) return false;
      await body();
      return (await clients[worker].query(release, values)).rowCount === 1;
    };
  },
};

const locked = await contenders[contender]();
const nothing = () => {};
let orders = 0;
let longest;

const cases = {
  known: (worker) => locked(worker, `job ${worker}`, nothing),
  new: (worker) => locked(worker, `order ${process.pid} ${orders++}`, nothing),
  queue(worker) {
    const called = performance.now();
    const body = () => {
      longest = Math.max(longest, (performance.now() - called) / 1000);
      return setTimeout(1);
    };
    return locked(worker, 'turn', body, Infinity);
  },
};

async function measure(call, seconds) {
  const began = performance.now();
  const elapsed = () => (performance.now() - began) / 1000;
  let calls = 0;
  longest = 0;
  const repeat = async (_, worker) => {
    for (; elapsed() < seconds; calls++) if (!(await call(worker))) throw new Error('a call got no lock');
  };
  await Promise.all(Array.from({ length: count }, repeat));
  return `${calls} ${elapsed()} ${longest}`;
}

/** Sleeps for a random time, and returns the milliseconds that it took. */
async function sleep() {
  const began = performance.now();
  await setTimeout(Math.random() * LONGEST_SLEEP);
  return performance.now() - began;
}

async function measureRequests(seconds) {
  const times = [];
  const request = async (worker) => {
    await sleep();
    let slept;
    const began = performance.now();
    const gotLock = await locked(worker, `job ${worker}`, async () => (slept = await sleep()), REQUEST_WAIT);
    times.push((performance.now() - began - slept) / 1000);
    return gotLock;
  };
  await measure(request, seconds);
  return [times.length, times.reduce((sum, time) => sum + time, 0), ...times].join(' ');
}

const endsOfWork = []; // keeps the garbage collector from work that never ends

async function hold(leases) {
  for (let i = 0; i < leases; i++)
    await new Promise((isHeld, fails) => {
      locked(0, `held${i}`, () => new Promise((end) => isHeld(endsOfWork.push(end)))).then(fails, fails);
    });
  globalThis.gc();
  return 'held';
}

for await (const line of createInterface({ input: process.stdin })) {
  const [order, amount] = line.split(' ');
  if (order === 'hold') console.log(await hold(Number(amount)));
  else if (order === 'request') console.log(await measureRequests(Number(amount)));
  else console.log(await measure(cases[order], Number(amount)));
}
process.exit();
