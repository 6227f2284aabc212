import { randomUUID } from 'node:crypto';
import os from 'node:os';
import pg from 'pg';
import { sendNext } from './invoices.mjs';

const owner = `${os.hostname()}:${randomUUID()}`; // new for each attempt
const lease = new pg.Client(); // only for the lease
await lease.connect();

const ask = async (sql, ...values) => (await lease.query({ text: `SELECT ${sql}`, values, rowMode: 'array' })).rows[0][0];

async function renew() {
    const sent = performance.now();
    stopAt = await ask("lease_renew('invoices', $1, '30 s')", owner) ? sent + 25_000 : 0;
}

// After a failover, all processes sleep until the server grants leases again, and then only the first may do the job.
const due = await ask('now() FROM pg_sleep_until(lease_recovery_end())');
let stopAt = performance.now() + 25_000;
const turn = await ask(`CASE WHEN max(expiry) > $1 THEN NULL
                             WHEN lease_try('invoices', $2, '30 s') THEN coalesce(max(grants), 0) + 1 END
                        FROM leases WHERE name = 'invoices'`, due, owner);
if (!turn) process.exit(); // another process does the job
if (await ask("grants > $1 FROM leases WHERE name = 'invoices'", turn)) {
    await ask("lease_release('invoices', $1)", owner);
    process.exit(); // another process did the job between the check and the attempt
}
setInterval(renew, 10_000);
while (await sendNext()) {
    if (performance.now() > stopAt) throw new Error('the lease is lost');
}
if (!await ask("lease_release('invoices', $1)", owner)) throw new Error('the lease was lost before the end');
process.exit();
