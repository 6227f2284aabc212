// Decides whether the database and the role allow a job to start.
// Invariant: a lack that would show only after the start of a job is refused before its lease is acquired. Renewals,
// records and releases are never refused, because they might still work.
'use strict';

/** The functions that keep and end a lease. Each variant also needs EXECUTE on the plain function. */
const LEASE_FUNCTIONS = [
  'lease_token',
  'lease_recovery_end',
  'lease_renew',
  'lease_renew_each',
  'lease_release',
  'lease_release_each',
  'lease_release_nowait',
];
/** A run also records its outcome. lease_run_finish calls the other two with the privileges of its caller. */
const RUN_FUNCTIONS = [...LEASE_FUNCTIONS, 'lease_run_finish', 'lease_fence', 'dist_lock_prepare_write'];

const TOO_OLD =
  'the database needs lease 1.3 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql';

/**
 * @typedef {object} Installation What a session has found in the catalogs.
 * @property {string} schema quoted
 * @property {string} role quoted
 * @property {boolean} isSupported Whether the version is 1.3 or later.
 * @property {string[]} denied The functions of RUN_FUNCTIONS that the role may not execute.
 */

/**
 * Returns an error like those of the server. Its severity shows that the connection is intact.
 *
 * @param {string} code
 * @param {string} message
 */
const refusal = (code, message) => Object.assign(new Error(message), { code, severity: 'ERROR' });

/**
 * Returns the error for a call that needs these functions, or undefined if it may proceed.
 *
 * @param {Installation} installation
 * @param {string[]} functions
 */
function refusalOf({ schema, role, isSupported, denied }, functions) {
  if (!isSupported) return refusal('42704', TOO_OLD);
  if (!denied.some((name) => functions.includes(name))) return undefined;
  const missing = functions.filter((name) => denied.includes(name)).map((name) => `${schema}.${name}`);
  return refusal('42501', `the role lacks privileges: run GRANT EXECUTE ON FUNCTION ${missing.join(', ')} TO ${role}`);
}

module.exports = { LEASE_FUNCTIONS, RUN_FUNCTIONS, refusalOf };
