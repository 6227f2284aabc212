/**
 * Bills once a day, however many machines call this and however often.
 *
 * @param {import('pg-lease').Leases} leases
 * @param {import('knex').Knex} knex
 */
export async function bill(leases, knex) {
  const daily = { oncePer: '1 day', zone: 'Europe/Berlin', attempts: 3, wait: 600_000 };
  try {
    await leases.run('billing', daily, (lease) =>
      knex.transaction(async (transaction) => {
        await lease.fence(transaction);
        await transaction('bills').insert({ day: lease.runKey });
        await lease.finish(transaction);
      }),
    );
  } catch (error) {
    console.error('billing has failed:', error); // In a timer, an unhandled rejection would end the process.
  }
}
