// Wraps the internals of pg that have no public API.
// Invariant: once a cancel request has been sent, only the server closes its connection, because PgBouncer 1.18 would
// otherwise crash.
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
 * Returns whether the client is connected to the server directly. A pooler reports a made-up process ID.
 *
 * @param {any} client
 * @param {unknown} pid The result of pg_backend_pid() on this client.
 */
const isDirect = (client, pid) => String(client.processID) === pid;

/** @param {any} client */
const connectTimeoutOf = (client) => Number(client._connectionTimeoutMillis) || 0;

/** @param {any} client */
const streamOf = (client) => client.connection.stream;

/**
 * Resets a TCP connection, which discards the data that the kernel would otherwise keep resending. Returns false for
 * any other stream, including a TLS socket, which does not expose its TCP socket.
 *
 * @param {any} stream
 */
function reset(stream) {
  if (stream.readyState !== 'open') return false; // A socket that is shutting down would fail, and stay open.
  try {
    stream.resetAndDestroy();
    return true;
  } catch {
    return false;
  }
}

/**
 * Turns on TCP keepalive, and lets the process exit while the connection is open.
 *
 * @param {any} stream
 * @param {ClientConfig} settings
 */
function detach(stream, { keepAlive = true, keepAliveInitialDelayMillis = KEEPALIVE_DELAY }) {
  stream.setKeepAlive?.(keepAlive, keepAliveInitialDelayMillis);
  stream.unref?.();
}

/**
 * @param {any} client A client that has connected.
 * @param {ClientConfig} settings
 */
function prepare(client, settings) {
  detach(client.connection.stream, settings);
  client.connectionParameters.query_timeout = 0; // The application's timeout would cut a wait short.
  client.binary = false; // The library parses results as text.
}

/**
 * Asks the server to cancel the current statement, over a separate connection. Waits up to the cancel timeout.
 *
 * @param {any} client
 * @param {ClientConfig} settings
 */
async function cancel({ host, port, processID, secretKey }, settings) {
  if (typeof settings.stream === 'object') return; // The application's only stream is already in use.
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

module.exports = { cancel, isCancelling, isDirect, isNew, isOwnClient, connectTimeoutOf, prepare, reset, streamOf };
