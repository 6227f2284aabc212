-- Handles an installation of which another tool has dropped some parts, as DROP .. CASCADE does without an error.
-- Invariant: the script either fails, or announces what was lost and leaves an installation that works.

DECLARE
    lacks_lease_row CONSTANT boolean := to_regclass('lease_internal.lease_row') IS NULL;
    missing pg_catalog.text;
    rebuild_loses CONSTANT pg_catalog.text := 'The settings "max_ttl", "failover_grace" and "recovery_grace" are lost, '
        'and so are any grants or objects of yours that depend on schema "lease_internal".';
    loss record;
BEGIN
    -- Only a first installation creates these objects, because the leases in dist_lock and the open fences rely on them.
    -- A view stands for its table, with which it is dropped.
    SELECT string_agg(description, ', ') INTO missing
      FROM (VALUES ('"dist_lock_note" or its view', '{1,1}', to_regclass('lease_internal.note_row')::oid),
                   ('"lease_internal.gate"', '{1,1}', to_regclass('lease_internal.gate')),
                   ('"lease_internal.purged"', '{1,1}', to_regclass('lease_internal.purged')),
                   ('"lease_internal.queue" or its view', '{1,1}', to_regclass('lease_internal.confirmed_place')),
                   ('lease_internal.home()', '{1,2}', to_regproc('lease_internal.home')),
                   ('lease_internal.seed()', '{1,2}', to_regproc('lease_internal.seed')),
                   ('lease_internal.max_ttl()', '{1,2}', to_regproc('lease_internal.max_ttl')),
                   ('lease_internal.recovery_grace()', '{1,2}', to_regproc('lease_internal.recovery_grace'))
           ) AS part (description, since, oid)
     WHERE oid IS NULL AND installed >= since::integer[];
    IF missing IS NOT NULL AND NOT lacks_lease_row THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = 'parts of the lease installation were dropped: ' || missing,
            HINT = 'Stop the jobs, run DROP VIEW lease_internal.lease_row CASCADE, and run this script again. '
                   'That keeps the leases and runs, but not the settings. See "Repair dropped objects" in doc/hosted.md.';
    END IF;

    FOR loss IN
        SELECT * FROM (VALUES
            ('table "dist_lock"', lacks_lease_row AND to_regproc('lease_internal.home') IS NULL,
             'All leases, pauses and notes are lost. ' || rebuild_loses),
            ('view "lease_internal.lease_row"', lacks_lease_row AND to_regproc('lease_internal.home') IS NOT NULL,
             rebuild_loses),
            ('table "dist_lock_run"', installed >= '{1,2}' AND 'dist_lock_run' <> ALL (old_objects),
             'All runs are lost, so jobs that have already succeeded are due again.'),
            ('function lease_fenced()', 'lease_fenced' <> ALL (old_objects),
             'Any fence triggers on your tables were dropped with it.'),
            ('function lease_internal.failover_grace()',
             installed >= '{1,10}' AND to_regproc('lease_internal.failover_grace') IS NULL AND NOT lacks_lease_row,
             'The setting has its default value again.'),
            ('table "lease_internal.timeline"',
             installed >= '{1,2}' AND to_regclass('lease_internal.timeline') IS NULL AND NOT lacks_lease_row,
             'If "recovery_grace" is set, a recovery period starts now.')
        ) AS part (object, is_dropped, detail) WHERE is_dropped
    LOOP
        RAISE WARNING '% was dropped, and is being created again', loss.object USING DETAIL = loss.detail,
            HINT = 'Unless you have reset this database on purpose, check your fence triggers, '
                   'and see "Repair dropped objects" in doc/hosted.md.';
    END LOOP;

    -- Test databases are reset by dropping dist_lock, so install again, with tokens that continue from the old ones.
    IF lacks_lease_row THEN
        IF to_regclass('lease_internal.gate') IS NOT NULL THEN
            last_old_token := (SELECT max(last_token) FROM lease_internal.gate);
        END IF;
        IF to_regclass('lease_internal.purged') IS NOT NULL THEN
            last_old_token := GREATEST(last_old_token, (SELECT max(token) FROM lease_internal.purged));
        END IF;
        DROP SCHEMA lease_internal CASCADE;
        installed := NULL;
        -- The cascade can have reached public views, which then need their privileges like new ones.
        old_objects := ARRAY(SELECT unnest(old_objects) INTERSECT (
            SELECT proname::text FROM pg_proc WHERE pronamespace = target
            UNION SELECT relname::text FROM pg_class WHERE relnamespace = target));
    END IF;
END;
