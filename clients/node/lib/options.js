// Validates the application's arguments before anything is sent. timeouts.js validates durations, and runs.js the
// options of a run.
'use strict';
const { isGeneratorFunction } = require('#host').util.types;

/** @param {string} text */
const words = (text) => new Set(text.split(/\s+/));

const OPTIONS = words('ttl wait keep grace signal oncePer zone start once attempts');
const SCHEDULE_OPTIONS = words('ttl grace signal oncePer zone start attempts retryAfter within');
/** The settings of Leases, pg.Client, a parsed connection string, and pg.Pool. */
const SETTINGS = words(`connections waits log onEvent
  application_name binary client_encoding connection connectionString connectionTimeoutMillis database
  enableChannelBinding fallback_application_name host idle_in_transaction_session_timeout keepAlive
  keepAliveInitialDelayMillis lock_timeout options password pipeline port Promise query_timeout replication
  scramMaxIterations ssl sslnegotiation statement_timeout stream types user
  sslcert sslkey sslmode sslrootcert uselibpqcompat
  allowExitOnIdle Client idleTimeoutMillis max maxLifetimeSeconds maxUses min onConnect poolSize verify`);

/** @type {Set<string>} The warnings that this process has already logged. */
const warnings = new Set();

/**
 * Warns of unknown keys. A misspelled oncePer throws instead, because the job would otherwise run on every call.
 *
 * @param {Record<string, unknown>} given
 * @param {Set<string>} known
 * @param {import('./events.js').Events} events
 */
function checkKeys(given, known, events) {
  for (const key in given) {
    if (known.has(key) || given[key] === undefined) continue;
    const intended = [...known].find((each) => normalize(each) === normalize(key));
    if (intended === 'oncePer') throw new TypeError(`there is no option ${key}: write oncePer`);
    const line = `the ${known === SETTINGS ? 'setting' : 'option'} ${key} is ignored${intended ? `: write ${intended}` : ''}`;
    if (!warnings.has(line)) events.log(line);
    warnings.add(line);
  }
}

/** @param {string} key */
const normalize = (key) => key.replace(/[-_ ]/g, '').toLowerCase();

/**
 * @param {any} options
 * @param {import('./events.js').Events} events
 * @param {Set<string>} known By default, these are the options of run() and acquire().
 */
function checkOptions(options, events, known = OPTIONS) {
  if (typeof options !== 'object' || options === null || Array.isArray(options))
    throw new TypeError('the options must be an object, such as { ttl: 5000 }');
  if (options.signal && !('aborted' in options.signal))
    throw new TypeError('signal must be an AbortSignal, such as controller.signal');
  checkKeys(options, known, events);
}

/**
 * @param {any} options
 * @param {import('./events.js').Events} events
 */
function checkScheduleOptions(options, events) {
  for (const key of OPTIONS.difference(SCHEDULE_OPTIONS))
    if (options?.[key] !== undefined) throw new TypeError(`schedule() has no option ${key}`);
  checkOptions(options, events, SCHEDULE_OPTIONS);
  for (const key of ['oncePer', 'attempts'])
    if (options[key] === undefined) throw new TypeError(`schedule() needs the option ${key}`);
}

/**
 * @param {any} settings
 * @param {import('./events.js').Events} events
 */
function checkSettings(settings, events) {
  for (const [key, min] of Object.entries({ connections: 1, waits: 0 })) {
    const limit = settings[key];
    if (limit !== undefined && limit !== Infinity && !(Number.isInteger(limit) && limit >= min))
      throw new RangeError(`${key} must be a whole number, at least ${min}`);
  }
  if (settings.onEvent && typeof settings.onEvent !== 'function') throw new TypeError('onEvent must be a function');
  checkKeys(settings, SETTINGS, events);
}

/** @param {unknown} callback */
function checkCallback(callback) {
  if (typeof callback !== 'function' || isGeneratorFunction(callback))
    throw new TypeError('the callback must be a plain or async function');
}

/**
 * Returns the names in the order in which all processes lock several leases.
 *
 * @param {any} given
 * @returns {string[]}
 */
function namesOf(given) {
  // A string is iterable, but is one name.
  if (typeof given === 'string' || given instanceof String) return [String(given)];
  const isList = typeof given === 'object' && given?.[Symbol.iterator] && !ArrayBuffer.isView(given);
  const names = isList ? [...new Set(given)] : [given];
  if (names.length === 0) throw new RangeError('the list of names is empty');
  if (!names.every((name) => ['string', 'number', 'bigint'].includes(typeof name)))
    throw new TypeError('the name of a lease must be a string, or a list of strings');
  return names.sort();
}

module.exports = { checkOptions, checkScheduleOptions, checkSettings, checkCallback, namesOf };
