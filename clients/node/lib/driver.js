// What pg has no public interface for. Other files do not look into a client.
// Invariant: only the server ends the connection of a cancel request that was sent. Else pgbouncer 1.18 would crash.
'use strict';
const { pg } = require('#host');

const { now, settlesBy } = require('./clock.js');
const { CANCEL_TIMEOUT, KEEPALIVE_DELAY } = require('./timeouts.js');

/** @import { ClientConfig } from 'pg' */

let pendingCancels = 0;

const isCancelling = () => pendingCancels > 0;

/** @param {any} client */
const isOwnClient = (client) => Boolean(client?.connection?.stream) && !client.release;

/** @param {any} client */
const isNew = (client) => client.readyForQuery === undefined;

/**
 * Returns whether the client keeps this server process. A pooler, which may change it, makes up another ID.
 *
 * @param {any} client
 * @param {unknown} pid of the process that has run a statement
 */
const isDirect = (client, pid) => String(client.processID) === pid;

/** @param {any} client */
const connectTimeoutOf = (client) => Number(client._connectionTimeoutMillis) || 0;

/** @param {any} client */
const destroy = (client) => client.connection.stream.destroy();

/**
 * Lets the process end beside this connection.
 *
 * @param {any} stream
 * @param {ClientConfig} settings
 */
function detach(stream, { keepAlive = true, keepAliveInitialDelayMillis = KEEPALIVE_DELAY }) {
  stream.setKeepAlive?.(keepAlive, keepAliveInitialDelayMillis);
  stream.unref?.();
}

/**
 * @param {any} client that has logged in
 * @param {ClientConfig} settings
 */
function prepare(client, settings) {
  detach(client.connection.stream, settings);
  client.connectionParameters.query_timeout = 0; // would end a wait
  client.binary = false; // the library parses results as text
}

/**
 * Asks the server to cancel the current statement, over another connection. Waits for a limited time.
 *
 * @param {any} client
 * @param {ClientConfig} settings
 */
async function cancel({ host, port, processID, secretKey }, settings) {
  if (typeof settings.stream === 'object') return; // the only way to the server is in use
  /** @type {any} */
  let connection;
  let isSent = false;
  const request = new Promise((resolve, reject) => {
    connection = new pg.Connection({ stream: settings.stream });
    connection.on('connect', () => {
      isSent = true;
      detach(connection.stream, settings);
      connection.cancel(processID, secretKey);
    });
    connection.on('error', reject).on('end', resolve);
    if (host.startsWith('/')) connection.connect(`${host}/.s.PGSQL.${port}`);
    else connection.connect(port, host);
  });
  pendingCancels++;
  const hasEnded = await settlesBy(request, now() + CANCEL_TIMEOUT);
  pendingCancels--;
  if (hasEnded || !isSent) connection?.stream.destroy();
}

module.exports = { cancel, destroy, isCancelling, isDirect, isNew, isOwnClient, connectTimeoutOf, prepare };
