// Aids for the tests of an application. testing.d.ts documents them.
'use strict';
const { insides } = require('./leases.js');
const { timesOf } = require('./times.js');

/** @import * as Api from '../testing.js' */

/** @param {object} leases */
function partsOf(leases) {
  const found = insides.get(leases)?.();
  if (!found) throw new TypeError('the first argument must be a Leases object');
  return { connections: found.parts.connections, held: found.tenures.filter(({ state }) => state === 'held') };
}

/** @type {typeof Api.freeAll} */
const freeAll = async (leases) => {
  const { connections, held } = partsOf(leases);
  for (const tenure of held) tenure.lose('a test has freed it');
  const caller = { times: timesOf({}) };
  let freed;
  do freed = await connections.use(caller, (session, until) => session.ask(session.sql.freeAll, [], until));
  while (freed.flat().includes('t'));
  await connections.use(caller, async (session, until) => {
    if (session.sql.hasNowait) await session.ask(session.sql.forgetRuns, [], until);
  });
};

/** @type {typeof Api.lose} */
const lose = (leases, name) => {
  const tenures = partsOf(leases).held.filter(({ names }) => names.includes(name));
  if (tenures.length === 0) throw new Error(`this Leases object does not hold lease "${name}"`);
  for (const tenure of tenures) tenure.lose('a test has asked for its loss');
};

exports.freeAll = freeAll;
exports.lose = lose;
