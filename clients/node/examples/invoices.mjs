/**
 * Sends each invoice in a fenced transaction.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {import('pg').ClientBase} db
 * @param {number[]} invoices
 * @param {(db: import('pg').ClientBase, invoice: number) => Promise<unknown>} send
 */
export async function sendInvoices(leases, db, invoices, send) {
  await leases.run('invoices', { ttl: 30_000 }, async (lease) => {
    for (const invoice of invoices) {
      await db.query('BEGIN');
      try {
        await lease.fence(db);
        await send(db, invoice);
        await db.query('COMMIT');
      } catch (error) {
        await db.query('ROLLBACK');
        throw error;
      }
    }
  });
}
