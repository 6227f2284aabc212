\set ECHO none
-- Drops the views on dist_lock, and the functions that depend on them. For \i, like outcome.sql.
DO $$
DECLARE
    object text;
BEGIN
    FOR object IN
        SELECT * FROM (SELECT 'FUNCTION ' || oid::regprocedure FROM pg_proc
                        WHERE proname ~ '^(lease_run_.*|lease_try_once|dist_lock_add_run|dist_lock_prepare_write)$' ORDER BY oid DESC) AS f
        UNION ALL VALUES ('VIEW dist_lock_held_run'), ('VIEW lease_runs'), ('VIEW leases')
    LOOP
        EXECUTE format('ALTER EXTENSION lease DROP %1$s; DROP %1$s', object);
    END LOOP;
END $$;
\set ECHO all
