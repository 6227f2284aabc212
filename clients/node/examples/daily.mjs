/**
 * Bills once a day, however many machines call this and however often.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {import('knex').Knex} knex
 */
export async function bill(leases, knex) {
  await leases.run('billing', { oncePer: '1 day', zone: 'Europe/Berlin', attempts: 3 }, (lease) =>
    knex.transaction(async (transaction) => {
      await lease.fence(transaction);
      await transaction('bills').insert({ day: lease.runKey });
      await lease.finish(transaction);
    }),
  );
}
