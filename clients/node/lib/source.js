// Creates pg clients from what the application passed: settings, a pool, or a connect function.
// Invariant: the clients belong to the library alone, so an exhausted pool never delays a renewal or a release.
'use strict';
const { pg, util } = require('#host');

const { isNew, isOwnClient } = require('./driver.js');

/** @import { Client, ClientConfig, Pool, PoolClient, PoolConfig } from 'pg' */

/**
 * @typedef {object} Source
 * @property {(onClient: (client: Client) => void) => Promise<void>} connect Passes the client to `onClient` as soon as
 * it exists.
 * @property {ClientConfig} settings The settings, which are empty for a connect function.
 * @property {() => boolean} hasNewUser Returns whether the user has changed since the last call.
 */

const ONE_HOST = 'pg accepts no list of hosts: use one DNS name or proxy that leads to the primary';

/**
 * Adds the remedy to the error of a host name that is really a list.
 *
 * @param {any} error The reason why connecting failed.
 */
function explainHostList(error) {
  if (!error?.hostname?.includes(',')) return error;
  return Object.assign(new Error(`${error.message} (${ONE_HOST})`, { cause: error }), { code: error.code });
}

/** @param {string | undefined} url */
function checkConnectionString(url) {
  try {
    new pg.Client(url);
  } catch (error) {
    const hasHostList = /^[^/]*\/\/([^/?]*@)?[^/?@]*,[^/?@]*([/?]|$)/.test(url ?? '');
    throw hasHostList ? Object.assign(new TypeError(ONE_HOST), { code: 'ERR_INVALID_URL' }) : error;
  }
}

/** @param {any} value */
const isPool = (value) => typeof value?.connect === 'function' && typeof value.totalCount === 'number';

/**
 * @param {PoolConfig} given
 * @param {Pool} [pool] Its listeners prepare each connection, for example with SET ROLE.
 * @returns {Source}
 */
function fromSettings(given, pool) {
  checkConnectionString(given.connectionString);
  const OwnClient = /** @type {typeof pg.Client} */ (pool?.options.Client ?? pg.Client);
  let { user, connectionString } = given;
  return {
    settings: given,
    hasNewUser() {
      if (given.user === user && given.connectionString === connectionString) return false;
      ({ user, connectionString } = given);
      return true;
    },
    async connect(onClient) {
      const client = new OwnClient({
        fallback_application_name: 'pg_lease',
        ...given,
        password: given.password, // A pool makes the password non-enumerable, so the spread omits it.
        // The application's timeouts must not cut a wait short.
        statement_timeout: 0,
        lock_timeout: 0,
      });
      onClient(client);
      await client.connect();
      await given.onConnect?.(client);
      pool?.emit('connect', client);
      if (given.verify) await util.promisify(given.verify)(/** @type {PoolClient} */ (client));
    },
  };
}

/**
 * @param {() => any} makeClient
 * @returns {Source}
 */
const fromFunction = (makeClient) => ({
  settings: {},
  hasNewUser: () => false,
  async connect(onClient) {
    const client = await makeClient();
    if (!isOwnClient(client)) {
      client?.release?.();
      const why = 'the function passed to Leases must return a new pg.Client; for a pool, use new Leases(pool)';
      throw Object.assign(new TypeError(why), { code: 'ERR_INVALID_RETURN_VALUE' });
    }
    onClient(client);
    if (isNew(client)) await client.connect();
  },
});

/** @param {any} database */
function sourceOf(database) {
  if (typeof database === 'string') return fromSettings({ connectionString: database });
  if (isPool(database)) return fromSettings(database.options, database);
  // A client or an ORM that was mistaken for settings would connect to the default database.
  const methods = [database.query, database.transaction, database.$transaction, database.then];
  if (methods.some((method) => typeof method === 'function'))
    throw new TypeError('Leases needs the settings of pg.Client, a pg.Pool, or a function that returns a pg.Client');
  if (typeof database === 'function') return fromFunction(database);
  return fromSettings({ ...database, password: database.password });
}

exports.explainHostList = explainHostList;
exports.isPool = isPool;
exports.sourceOf = sourceOf;
