import { randomUUID } from 'node:crypto';
import os from 'node:os';
import pg from 'pg';
import { sendNext } from './invoices.mjs';

const owner = `${os.hostname()}:${randomUUID()}`; // new for each attempt
const lease = new pg.Client(); // only for the lease
await lease.connect();
await lease.query('SELECT pg_sleep_until(lease_recovery_end())'); // after a failover
let stopAt = performance.now() + 25_000;

const call = async (sql) => (await lease.query(`SELECT ${sql} AS result`, [owner])).rows[0].result;

async function renew() {
    const sent = performance.now();
    stopAt = await call("lease_renew('invoices', $1, '30 s')") ? sent + 25_000 : 0;
}

if (!await call("lease_try('invoices', $1, '30 s')")) process.exit(); // another process does the job
setInterval(renew, 10_000);
while (await sendNext()) {
    if (performance.now() > stopAt) throw new Error('the lease is lost');
}
if (!await call("lease_release('invoices', $1)")) throw new Error('the lease was lost before the end');
process.exit();
