-- Locks the views and tables that an upgrade changes, while jobs keep running. Errors: 55P03 after lock_timeout.
-- Invariant: it does not lock dist_lock, and no job waits for it long enough to become a deadlock victim.
--
-- Each round takes all locks or none, and is shorter than deadlock_timeout. It waits for each lock instead of using
-- NOWAIT, because overlapping transactions might never leave a gap. Jobs take these locks in different orders, so the
-- next round starts with the lock that this one could not get.

DO $$
DECLARE
    lock_timeout CONSTANT text := current_setting('lock_timeout');
    gives_up_at CONSTANT timestamptz := clock_timestamp() + NULLIF(lock_timeout, '0')::interval;
    round_time CONSTANT interval := LEAST(current_setting('deadlock_timeout')::interval, interval '1 s') * float8 '0.8';
    pause interval := interval '0';
    round_ends_at timestamptz;
    names text[] := '{lease_runs, lease_recovery, leases, lease_waiters, dist_lock_new_run, dist_lock_held_run,
                      dist_lock_own_run, dist_lock_run}';
    relation record;
BEGIN
    -- Acquisitions read this table, so it is locked only if tables.sql has to add its columns.
    IF NOT EXISTS (SELECT FROM pg_attribute
                    WHERE attrelid = to_regclass('lease_internal.timeline')::oid AND attname = 'noted_in') THEN
        names := pg_catalog.array_append(names, 'lease_internal.timeline'::text);
    END IF;
    LOOP
        round_ends_at := LEAST(clock_timestamp() + round_time, gives_up_at);
        BEGIN
            -- dist_lock_run comes last, because a query locks a view before its table.
            FOR relation IN
                SELECT n.name, c.relowner::regrole AS owner
                  FROM pg_catalog.unnest(names) WITH ORDINALITY AS n (name, place)
                       JOIN pg_class AS c ON c.oid = to_regclass(n.name)::oid
                 ORDER BY n.name = 'dist_lock_run', n.place
            LOOP
                PERFORM set_config('lock_timeout', pg_catalog.format('%ss',
                    GREATEST(date_part('epoch', round_ends_at - clock_timestamp()), 0.001)), true);
                -- This changes nothing, and locks only the relation itself. LOCK TABLE would recurse into dist_lock.
                EXECUTE pg_catalog.format('ALTER TABLE %s OWNER TO %s', relation.name, relation.owner);
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() >= gives_up_at THEN
                RAISE;
            END IF;
        END;
        names := pg_catalog.array_prepend(relation.name, pg_catalog.array_remove(names, relation.name));
        pause := LEAST(pause + interval '50 ms', interval '2 s'); -- back off, so that jobs get their turn
        PERFORM pg_catalog.pg_sleep_for(LEAST(pause, gives_up_at - clock_timestamp()));
    END LOOP;
    PERFORM set_config('lock_timeout', lock_timeout, true);
END $$;
