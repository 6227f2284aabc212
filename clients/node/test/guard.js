// Keeps the tests off a contributor's own server, where they would release leases, erase runs and replace tables.
'use strict';

if (!process.env.LEASE_SOCKET_DIR)
  throw new Error('These tests change their server. In clients/node, run: ../../test/harness/beside-server npm test');
