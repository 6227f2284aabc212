/**
 * Bills once a day, however many machines call this, until the signal is aborted.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {import('knex').Knex} knex
 * @param {AbortSignal} signal
 */
export async function billDaily(leases, knex, signal) {
  const daily = { oncePer: '1 day', zone: 'Europe/Berlin', start: '03:00', attempts: 5, signal };
  await leases.schedule('billing', daily, (lease) =>
    knex.transaction(async (transaction) => {
      await lease.fence(transaction);
      await transaction('bills').insert({ day: lease.runKey });
      await lease.finish(transaction);
    }),
  );
}
