-- Prepares the runs of version 1.2 for the definitions that follow.
-- Invariant: it does not lock dist_lock, so renewals go on while the new indexes are built.

DO $$
DECLARE
    lock_timeout CONSTANT text := current_setting('lock_timeout');
    began CONSTANT timestamptz := clock_timestamp();
    command text;
BEGIN
    -- Jobs lock these views in different orders. So this takes all locks or none, and never waits long enough for a
    -- deadlock. It locks a view by ALTER, because LOCK TABLE would lock dist_lock, too.
    SET LOCAL lock_timeout = '50ms';
    LOOP
        BEGIN
            FOR command IN
                SELECT pg_catalog.format('ALTER TABLE %s OWNER TO %s', oid::regclass, relowner::regrole)
                  FROM pg_catalog.unnest(ARRAY['lease_runs', 'dist_lock_held_run', 'dist_lock_own_run', 'dist_lock_run'])
                       WITH ORDINALITY AS locked (name, place)
                       JOIN pg_class ON oid = to_regclass(name)::oid
                 ORDER BY place
            LOOP
                EXECUTE command;
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF lock_timeout <> '0' AND clock_timestamp() - began > lock_timeout::interval THEN
                RAISE;
            END IF;
            PERFORM pg_catalog.pg_sleep(0.05);
        END;
    END LOOP;
    PERFORM set_config('lock_timeout', lock_timeout, true);
END $$;

ALTER TABLE IF EXISTS dist_lock_run
    ADD COLUMN IF NOT EXISTS period interval,
    ADD COLUMN IF NOT EXISTS period_start timestamptz,
    ADD COLUMN IF NOT EXISTS period_end timestamptz;
