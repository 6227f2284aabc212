-- The first three grants let the database owner break and purge leases, and the last lets it restore a dump.
--
-- Restore into a new database. The owner's pg_restore --clean cannot drop the extension, so later runs would survive, and
-- leasectl run --once would skip a migration that the restore has undone. Have a superuser create the extension and
-- repeat your GRANT and REVOKE statements, which the owner's restore skips. Then run pg_restore --no-comments.
--
-- To hide leases, notes and runs from the owner, revoke the privileges of pg_database_owner on the three tables.
--
-- While leases are attached, the owner's DROP DATABASE .. WITH (FORCE) fails with "permission denied to terminate
-- process". Close those sessions and drop it without FORCE, or grant the owner pg_signal_backend.
GRANT EXECUTE ON FUNCTION lease_break(text), lease_purge(interval) TO app_owner;
GRANT EXECUTE ON PROCEDURE lease_purge_batches(interval, bigint) TO app_owner;
GRANT DELETE ON TABLE dist_lock_run TO app_owner;
GRANT INSERT ON TABLE dist_lock TO app_owner;
