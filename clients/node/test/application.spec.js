// The tests of an application, in Jest without any configuration. frameworks.test.mjs runs them.
const { afterAll, beforeEach, expect, jest: mocks, test } = require('@jest/globals');
const { Leases, Lost } = require('pg-lease');
const { freeAll, lose } = require('pg-lease/testing');

require('./guard.js'); // This checks for a test database, because freeAll() would also release real leases.

const leases = new Leases({ log: () => {} });
beforeEach(() => freeAll(leases));
afterAll(() => leases.close());

test.each([1, 2])('test %i begins without the cooling time and the runs of other tests', async () => {
  expect(await leases.run('report', { once: 'today', keep: 600_000 }, () => {})).toBe(true);
});

test('the work stops at a loss', async () => {
  const report = leases.run('report', (lease) => {
    lose(leases, 'report');
    lease.check();
  });
  await expect(report).rejects.toThrow(Lost);
});

test('fake timers cost no lease', async () => {
  mocks.useFakeTimers({ doNotFake: ['nextTick'] }); // which pg needs
  expect(await leases.run('report', () => mocks.advanceTimersByTime(3_600_000))).toBe(true);
  mocks.useRealTimers();
});
