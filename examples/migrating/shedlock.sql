-- lock with lockAtMostFor
SELECT lease_try('report', 'node-a', '30 s');
-- extend
SELECT lease_renew('report', 'node-a', '30 s');
-- unlock with lockAtLeastFor
SELECT lease_release('report', 'node-a', keep => '5 s');
-- SELECT * FROM shedlock
SELECT name, expiry, acquired_at, owner FROM leases;
-- DELETE FROM shedlock, to remove the lock of a dead node
SELECT lease_break('report');
