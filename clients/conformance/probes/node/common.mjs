// What all modes of the probe share.
import { writeSync } from 'node:fs';
import pg from 'pg';

import { Lost } from 'pg-lease';

export class OwnError extends Error {}

const lineOf = (words) => `${[(Date.now() / 1000).toFixed(6), ...words].join(' ')}\n`;
export const tell = (...words) => writeSync(1, lineOf(words));
export const log = (line) => writeSync(2, lineOf([line]));

export async function connect() {
  const db = new pg.Client().on('error', log);
  await db.connect();
  return db;
}

export function outcomeOf(error) {
  if (error instanceof OwnError) return 'own';
  log(error instanceof Lost ? error.message : error.stack);
  return error instanceof Lost ? 'lost' : `error ${error.code}`;
}
