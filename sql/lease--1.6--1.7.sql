-- Updates lease from 1.6 to 1.7.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.7'" to load this file. \quit

COMMENT ON FUNCTION lease_activity() IS
'Lists the sessions that wait for, watch or fence a lease. The views "leases" and "lease_waiters" call this function, so query those instead.';

COMMENT ON PROCEDURE lease_purge_all(interval, text, boolean, bigint, bigint) IS
'Deletes the leases and runs that ended more than "older_than" ago, committing after each batch, and returns how many it deleted. With "name", it deletes only the runs of that lease. The last successful run of each lease is kept, unless "keep_last" is false and all runs of that lease are older than "older_than".';
