-- Each comment names the old call that the statement below it replaces. With the hosted script, let a library renew.
-- SELECT pg_try_advisory_lock(42)
SELECT lease_try('report', 'node-a', '30 s');
-- SELECT pg_advisory_lock(42)
CALL lease_acquire('report', 'node-a', '30 s');
-- the same after SET lock_timeout = '10 s'
CALL lease_acquire('report', 'node-a', '30 s', '10 s');
-- no old call: attach the lease, so that it lasts as long as the session instead of 30 s
SELECT lease_attach('report', 'node-a');
-- SELECT pg_advisory_unlock(42)
SELECT lease_release('report', 'node-a');
-- SELECT * FROM pg_locks WHERE locktype = 'advisory', for the holders
SELECT name, owner, state, waiters FROM leases;
-- the same, for the waiting sessions
SELECT * FROM lease_waiters;
