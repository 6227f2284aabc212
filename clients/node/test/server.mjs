// What all tests share. They need the server of test/harness/beside-server.
import assert from 'node:assert/strict';
import { after, before } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import pg from 'pg';

import { Leases } from 'pg-lease';
import { freeAll } from 'pg-lease/testing';

import './guard.js';

export const database = 'jobs';
export const pool = new pg.Pool({ database });
export const db = new pg.Client({ database });
export const leases = new Leases({ database, log: () => {} });
export const needsExtension = { skip: Boolean(process.env.HOSTED) && 'needs the extension' };

before(() => Promise.all([db.connect(), freeAll(leases)]));
after(() => Promise.all([db.end(), pool.end(), leases.end()]));

export const sql = async (text, ...values) => (await pool.query({ text, values, rowMode: 'array' })).rows?.[0]?.[0];
export const fail = () => assert.fail();
export const breakLease = (name) => sql('SELECT lease_break($1)', name);
export const state = (name) => sql("SELECT state || ', ' || last_end FROM leases WHERE name = $1", name);
export const holdElsewhere = (name) => sql("SELECT 1 / lease_try($1, 'elsewhere', '10 min')::int", name);
export const queued = (name) => until(`EXISTS (SELECT FROM lease_waiters WHERE name = '${name}' AND kind = 'acquire')`);
export const renewed = (name) => until(`SELECT renewed_at > acquired_at FROM leases WHERE name = '${name}'`);

export async function until(condition) {
  const signal = AbortSignal.timeout(60_000);
  while ((await sql(`SELECT (${condition})::int`)) !== 1) await setTimeout(10, undefined, { signal });
}

/** Returns a Leases object that lasts as long as the test, and the lines of its log. */
export function open(t, source, options) {
  const lines = [];
  const own = new Leases(source, { log: (line) => lines.push(line), ...options });
  t.after(() => own.close());
  return [own, lines];
}
