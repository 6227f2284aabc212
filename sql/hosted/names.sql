-- Lists the routines, tables and views that users see.
-- Invariant: a listed routine has the same argument types in every version, which drop.sql relies on.

-- Returns one row for each object, with:
--   privileges   what an application is granted, or NULL if the object is for administrators
--   model        an older object. If an upgrade adds this one, only the roles that may use the model get access, so that
--                an upgrade never undoes a REVOKE. A model must be listed before any new object that copies it.
--   arguments    the argument types, or NULL for a table or view
CREATE OR REPLACE FUNCTION lease_internal.public_objects()
RETURNS TABLE (name text, privileges text, model text, arguments text)
LANGUAGE sql IMMUTABLE AS $$
    VALUES ('dist_lock', NULL, NULL, NULL),
           ('dist_lock_note', 'SELECT', 'lease_activity', NULL),
           ('leases', 'SELECT', 'lease_activity', NULL),
           ('lease_recovery', 'SELECT', 'lease_activity', NULL),
           ('lease_waiters', 'SELECT', 'lease_activity', NULL),
           ('dist_lock_places', 'EXECUTE', 'lease_activity', '{}'),
           ('lease_acquire', 'EXECUTE', NULL, '{text, text, interval, interval, bigint}'),
           ('lease_acquire_all', 'EXECUTE', NULL, '{text[], text, interval, interval, bigint[]}'),
           ('lease_activity', 'EXECUTE', NULL, '{}'),
           ('lease_attach', 'EXECUTE', NULL, '{text, text}'),
           ('lease_break', NULL, NULL, '{text}'),
           ('lease_detach', 'EXECUTE', NULL, '{text, text}'),
           ('lease_fence', 'EXECUTE', NULL, '{text, bigint}'),
           ('lease_fenced', 'EXECUTE', NULL, '{}'),
           ('lease_hand_over', 'EXECUTE', NULL, '{text, text, text, bigint}'),
           ('lease_poll', 'EXECUTE', 'lease_acquire', '{text, text, interval, bigint}'),
           ('lease_poll_all', 'EXECUTE', 'lease_acquire_all', '{text[], text, interval}'),
           ('lease_purge', NULL, NULL, '{interval}'),
           ('lease_purge_batches', NULL, NULL, '{interval, bigint}'),
           ('lease_recovery_end', 'EXECUTE', NULL, '{}'),
           ('lease_release', 'EXECUTE', NULL, '{text, text, interval, bigint}'),
           ('lease_release_all', 'EXECUTE', NULL, '{text}'),
           ('lease_release_each', 'EXECUTE', 'lease_release', '{text[], text[], interval[]}'),
           ('lease_release_nowait', 'EXECUTE', 'lease_release', '{text, text, interval, bigint}'),
           ('lease_renew', 'EXECUTE', NULL, '{text, text, interval, bigint}'),
           ('lease_renew_all', 'EXECUTE', NULL, '{text[], text, interval}'),
           ('lease_renew_each', 'EXECUTE', 'lease_renew', '{text[], text[], interval[], bigint[]}'),
           ('lease_reopen', 'EXECUTE', NULL, '{text}'),
           ('lease_set_note', 'EXECUTE', NULL, '{text, text, text, bigint}'),
           ('lease_skip_recovery', NULL, NULL, '{}'),
           ('lease_token', 'EXECUTE', NULL, '{text, text}'),
           ('lease_try', 'EXECUTE', NULL, '{text, text, interval}'),
           ('lease_try_all', 'EXECUTE', NULL, '{text[], text, interval}'),
           ('lease_try_any', 'EXECUTE', NULL, '{text[], text, interval}'),
           ('lease_try_each', 'EXECUTE', 'lease_try', '{text[], text[], interval[]}'),
           ('lease_watch', 'EXECUTE', NULL, '{text, bigint, interval, bigint}'),
           -- runs
           ('dist_lock_run', NULL, 'dist_lock', NULL),
           ('dist_lock_guard', NULL, NULL, NULL),
           ('dist_lock_held_run', 'SELECT, UPDATE', 'lease_try', NULL),
           ('dist_lock_own_run', 'SELECT, DELETE', 'lease_try', NULL),
           ('lease_runs', 'SELECT', 'leases', NULL),
           ('dist_lock_require', 'EXECUTE', 'leases', '{boolean, text, text}'),
           ('lease_period', 'EXECUTE', 'leases', '{interval, text, interval, timestamptz}'),
           ('lease_run_due', 'EXECUTE', 'leases', '{text, text, integer}'),
           ('dist_lock_add_run', 'EXECUTE', 'lease_try', '{text, text, text, integer, bigint}'),
           ('dist_lock_prepare_write', 'EXECUTE', 'lease_try', '{text, bigint}'),
           ('lease_run_finish', 'EXECUTE', 'lease_try', '{text, bigint, boolean, text}'),
           ('lease_run_forget', 'EXECUTE', 'lease_try', '{text, text}'),
           ('lease_run_purge', 'EXECUTE', 'lease_try', '{interval, text}'),
           ('lease_run_start', 'EXECUTE', 'lease_try', '{text, text, text, integer}'),
           ('lease_try_once', 'EXECUTE', 'lease_try', '{text, text, interval, text, integer}'),
           ('dist_lock_check_run', 'EXECUTE', 'lease_run_due', '{text, interval, text, interval, integer, text}'),
           ('dist_lock_is_related', 'EXECUTE', 'dist_lock_check_run', '{name}'),
           ('dist_lock_overdue', 'EXECUTE', 'dist_lock_check_run', '{text, interval}'),
           ('dist_lock_overlap', 'EXECUTE', 'dist_lock_check_run', '{text, text, interval, timestamptz, timestamptz}'),
           ('dist_lock_period_of', 'EXECUTE', 'dist_lock_check_run', '{text, interval, text, interval}'),
           ('dist_lock_new_run', 'INSERT', 'dist_lock_add_run', NULL),
           ('dist_lock_purge_runs', 'EXECUTE', 'lease_run_purge', '{interval, text, boolean, timestamptz}'),
           ('dist_lock_purge_keys', 'EXECUTE', 'dist_lock_purge_runs', '{text[], text[], timestamptz, boolean}'),
           ('dist_lock_start_run', 'EXECUTE', 'dist_lock_add_run',
            '{text, text, bigint, interval, text, interval, integer, text}'),
           ('lease_purge_all', 'EXECUTE', 'lease_run_purge', '{interval, text, boolean, bigint, bigint}'),
           ('dist_lock_purge_leases', 'EXECUTE', 'lease_purge_all', '{text[], interval}'),
           ('lease_purge_prefix', 'EXECUTE', 'lease_purge_all', '{interval, text, boolean, bigint, bigint}'),
           ('lease_run_check', 'EXECUTE', 'lease_run_due', '{text, interval, text, interval, integer, text}'),
           ('dist_lock_schedule', 'EXECUTE', 'lease_run_check',
            '{text, interval, text, interval, integer, interval, interval, text, text}'),
           ('lease_run_start_per', 'EXECUTE', 'lease_run_start',
            '{text, text, interval, text, interval, integer, text}'),
           ('lease_try_once_per', 'EXECUTE', 'lease_try_once',
            '{text, text, interval, interval, text, interval, integer, text}')
$$;

-- Returns false for a user's overload of one of our routines.
CREATE OR REPLACE FUNCTION lease_internal.has_listed_signature(routine oid) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (SELECT arguments::regtype[]::oid[] = ARRAY(SELECT unnest(proargtypes))
              FROM pg_proc JOIN lease_internal.public_objects() ON name = proname WHERE oid = routine) IS TRUE;
END $$;
