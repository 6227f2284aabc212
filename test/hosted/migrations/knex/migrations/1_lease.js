// Installs lease, and then a table of the application.
const { readFileSync } = require('node:fs');

exports.config = { transaction: process.env.IN_TRANSACTION === 'true' };

exports.up = async (knex) => {
  await knex.raw(readFileSync('lease-hosted-plain.sql', 'utf8'));
  await knex.raw('CREATE TABLE after_lease ()');
};

exports.down = (knex) => knex.raw('DROP TABLE after_lease');
