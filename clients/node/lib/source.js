// Makes clients of pg from what the application has: settings, a pool, or a function that connects.
// Invariant: the clients belong to the library alone. So a pool that the work has used up delays no renewal or release.
'use strict';
const pg = require('pg');

const KEEPALIVE = 30_000; // so that a wait notices a server that has vanished

/**
 * @typedef {object} Source
 * @property {(onClient: (client: pg.Client) => void) => Promise<void>} connect shows the client as soon as it exists
 * @property {pg.ClientConfig} settings as far as they are known
 */

/** @param {any} value */
const isPool = (value) => typeof value?.connect === 'function' && typeof value.totalCount === 'number';

/**
 * @param {pg.PoolConfig} given
 * @param {pg.Pool} [pool] whose listeners prepare each connection, for example by SET ROLE
 * @returns {Source}
 */
function fromSettings(given, pool) {
  new pg.Client(given.connectionString); // throws if the string is wrong
  const Client = /** @type {typeof pg.Client} */ (pool?.options.Client ?? pg.Client);
  return {
    settings: given,
    async connect(onClient) {
      const client = new Client({
        keepAlive: true,
        keepAliveInitialDelayMillis: KEEPALIVE,
        fallback_application_name: 'pg_lease',
        ...given,
        password: given.password, // a pool hides it from the line above
        // The application's limits are not for a call that waits for its lease.
        statement_timeout: 0,
        lock_timeout: 0,
      });
      onClient(client);
      await client.connect();
      await given.onConnect?.(client);
      pool?.emit('connect', client);
    },
  };
}

/**
 * @param {() => any} makeClient
 * @returns {Source}
 */
const fromFunction = (makeClient) => ({
  settings: {},
  async connect(onClient) {
    const client = await makeClient();
    if (!client?.connection?.stream || client.release) {
      client?.release?.();
      const why = 'the function must return a new pg.Client; for a pool, use new Leases(pool)';
      throw Object.assign(new TypeError(why), { code: 'ERR_INVALID_RETURN_VALUE' });
    }
    onClient(client);
    if (client.readyForQuery === undefined) await client.connect();
    client.connection.stream.setKeepAlive?.(true, KEEPALIVE);
  },
});

/** @param {any} database */
function sourceOf(database) {
  if (typeof database === 'string') return fromSettings({ connectionString: database });
  if (isPool(database)) return fromSettings(database.options, database);
  // As settings, a client or an ORM would lead to the default database.
  if ([database.query, database.transaction, database.then].some((method) => typeof method === 'function'))
    throw new TypeError('Leases needs the settings of pg.Client, a pg.Pool, or a function that returns a pg.Client');
  if (typeof database === 'function') return fromFunction(database);
  return fromSettings({ ...database, password: database.password });
}

exports.isPool = isPool;
exports.sourceOf = sourceOf;
