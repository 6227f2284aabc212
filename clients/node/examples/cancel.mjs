/**
 * Cancels the statement of `db` when the lease is lost. run() then rejects with Lost.
 *
 * @param {import('pg-lease').Lease} lease
 * @param {import('pg').ClientBase} db
 * @param {import('pg').Pool} pool
 */
export async function cancelOnLoss(lease, db, pool) {
  const { rows } = await db.query('SELECT pg_backend_pid() AS pid');
  lease.signal.addEventListener('abort', () =>
    pool.query('SELECT pg_cancel_backend($1)', [rows[0].pid]).catch(console.warn),
  );
}
