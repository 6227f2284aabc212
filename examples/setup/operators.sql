CREATE ROLE operators;
GRANT EXECUTE ON FUNCTION lease_break(text), lease_purge(interval) TO operators;
GRANT EXECUTE ON PROCEDURE lease_purge_batches(interval, bigint) TO operators;
GRANT DELETE ON dist_lock_run TO operators;   -- to forget and purge the runs of all roles
