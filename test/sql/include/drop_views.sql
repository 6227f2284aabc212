\set ECHO none
-- Drops the views on dist_lock. For \i, like outcome.sql.
DO $$
DECLARE
    object text;
BEGIN
    FOR object IN
        SELECT 'VIEW ' || unnest('{dist_lock_own_run, dist_lock_new_run, dist_lock_held_run, lease_runs, leases}'::text[])
    LOOP
        EXECUTE format('ALTER EXTENSION lease DROP %1$s; DROP %1$s', object);
    END LOOP;
END $$;
\set ECHO all
