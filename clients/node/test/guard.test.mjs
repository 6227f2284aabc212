// The tests refuse a server that the harness did not announce.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';

import { holdElsewhere, sql } from './server.mjs';

const RUNNERS = {
  'node:test': ['test/hand-over.test.mjs'],
  Jest: ['node_modules/jest/bin/jest.js', 'application.spec'],
};

for (const [runner, command] of Object.entries(RUNNERS))
  test(`outside the harness, ${runner} releases nothing and prints the right command`, async () => {
    await holdElsewhere(runner);
    const env = { ...process.env, LEASE_SOCKET_DIR: undefined };
    const { status, stderr } = spawnSync(process.execPath, command, { cwd: new URL('..', import.meta.url), env });
    assert.equal(await sql('SELECT state FROM leases WHERE name = $1', runner), 'held');
    assert.equal(status, 1);
    assert.match(String(stderr), /beside-server npm test/);
  });
