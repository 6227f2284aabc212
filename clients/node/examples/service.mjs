// A web service with a lease for each order. Run it as `node service.mjs PORT`. POST /orders/42 pays an order once.
import { createServer } from 'node:http';
import pg from 'pg';
import { Leases } from 'pg-lease';

const pool = new pg.Pool(); // uses PGHOST, PGDATABASE and so on
// Without these listeners, a restart of the server ends the process. The next query reports the error.
pool.on('error', () => {}).on('connect', (db) => db.on('error', () => {}));
const leases = new Leases(pool);

/** @param {number} order */
function pay(order) {
  return leases.run(`order-${order}`, { wait: 10_000 }, async (lease) => {
    const db = await pool.connect();
    try {
      await db.query('BEGIN');
      await lease.fence(db);
      const { rowCount } = await db.query('SELECT 1 FROM payments WHERE order_id = $1', [order]);
      if (rowCount === 0) await db.query('INSERT INTO payments VALUES ($1)', [order]);
      await db.query('COMMIT');
    } catch (error) {
      db.release(true); // closes the connection, which rolls the transaction back
      throw error;
    }
    db.release();
  });
}

/** @param {string} path */
async function route(path) {
  const order = /^\/orders\/(\d+)$/.exec(path)?.[1];
  if (!order) return 404;
  try {
    return (await pay(Number(order))) ? 200 : 409;
  } catch (error) {
    console.warn(`${path} has failed: ${error}`);
    return 503;
  }
}

createServer(async (request, response) => {
  response.writeHead(await route(request.url ?? '')).end();
}).listen(Number(process.argv[2]), '127.0.0.1');
