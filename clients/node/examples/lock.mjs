import { Leases } from 'pg-lease';

const leases = new Leases({ database: 'jobs' }); // the settings of pg.Client, or your pg.Pool
const ran = await leases.run('order-42', { wait: 5000 }, async () => {
  console.log('no other process works on order 42');
});
if (!ran) console.log('order 42 is busy');
