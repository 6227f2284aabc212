import { Leases } from 'pg-lease';

const leases = new Leases({ database: 'jobs' }); // the options of pg.Client; without them, PGHOST, PGDATABASE and so on
const ran = await leases.run('report', { ttl: 30_000 }, async (lease) => {
  for (let page = 1; page <= 3; page++) {
    lease.check(); // throws Lost if the lease is lost
    console.log('page', page);
  }
});
if (!ran) console.log('another process does the job');
