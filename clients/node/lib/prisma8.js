// Runs the library's statements through Prisma 8, which accepts raw SQL only as a tagged template.
// Invariant: names, notes and other values are sent as parameters. Only NULL becomes part of the SQL text.
'use strict';
const { array, splitAtParameters } = require('./statements.js');

const TEXT_CODEC = 'pg/text@1';

/**
 * Returns whether `db` is a client or transaction of Prisma 8. Knex has `raw` too, but no `raw.sql`.
 *
 * @param {any} db
 */
const isPrisma8 = (db) => typeof db?.raw?.sql === 'function';

/**
 * Converts a value for Prisma's templates, which reject null and arrays.
 *
 * @param {any} db
 * @param {unknown} value
 */
function templateValue(db, value) {
  if (Array.isArray(value)) return array(value);
  return value ?? db.raw.sql`NULL`.returns(TEXT_CODEC);
}

/**
 * Runs a statement, and returns its rows.
 *
 * @param {any} db
 * @param {string} text
 * @param {unknown[]} [values]
 * @param {string} [column] The text column to read. Without it, each row is an empty object.
 * @returns {Promise<Record<string, unknown>[]>}
 */
async function queryPrisma8(db, text, values = [], column) {
  const { fragments, indexes } = splitAtParameters(text);
  const strings = Object.assign(fragments, { raw: fragments });
  const statement = db.raw.sql(strings, ...indexes.map((index) => templateValue(db, values[index])));
  if (column) return db.query(statement.returnsRow({ [column]: TEXT_CODEC }).build());
  // With Prisma's `cursor` option, query() opens a transaction, which handOver() would mistake for the caller's.
  const { affectedRows } = await db.execute(statement.affectedCount().build());
  return Array.from({ length: affectedRows }, () => ({}));
}

module.exports = { isPrisma8, queryPrisma8 };
