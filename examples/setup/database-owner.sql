GRANT EXECUTE ON FUNCTION lease_break(text), lease_purge(interval) TO app_owner;
GRANT EXECUTE ON PROCEDURE lease_purge_batches(interval, bigint) TO app_owner;
GRANT DELETE ON TABLE dist_lock_run TO app_owner;
GRANT INSERT ON TABLE dist_lock TO app_owner;
