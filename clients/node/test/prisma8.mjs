// Creates the Prisma 8 clients of the tests. Their contract has no models, so nothing has to be generated.
import { defineContract, postgres15, postgresDriver } from '@prisma/orm-postgres/contract-builder';
import postgres from '@prisma/orm-postgres/runtime';

const contract = defineContract({ requiredCapabilities: [...postgres15, ...postgresDriver] });

/**
 * @param {import('pg').Pool} pool
 * @param {import('@prisma/orm-postgres/runtime').PostgresOptionsBase} [options]
 */
export const prisma8Of = (pool, options) =>
  postgres({ contract, pg: pool, verifyContractSignature: false, ...options });
