-- Lists the routines, tables and views that users see.
-- Invariant: the script adopts no object that it did not create.

-- `privileges` is what an application gets, and NULL for the objects of administrators. If an upgrade adds the object,
-- only the roles that may use `model` get these privileges. So a new object opens nothing that was closed.
-- A model stands before the objects that follow it.
CREATE OR REPLACE FUNCTION lease_internal.public_names() RETURNS TABLE (name text, privileges text, model text)
LANGUAGE sql IMMUTABLE AS $$
    VALUES ('dist_lock', NULL, NULL),
           ('dist_lock_note', 'SELECT', 'lease_activity'),
           ('leases', 'SELECT', 'lease_activity'),
           ('lease_recovery', 'SELECT', 'lease_activity'),
           ('lease_waiters', 'SELECT', 'lease_activity'),
           ('lease_acquire', 'EXECUTE', NULL),
           ('lease_acquire_all', 'EXECUTE', NULL),
           ('lease_activity', 'EXECUTE', NULL),
           ('lease_attach', 'EXECUTE', NULL),
           ('lease_break', NULL, NULL),
           ('lease_detach', 'EXECUTE', NULL),
           ('lease_fence', 'EXECUTE', NULL),
           ('lease_fenced', 'EXECUTE', NULL),
           ('lease_hand_over', 'EXECUTE', NULL),
           ('lease_purge', NULL, NULL),
           ('lease_purge_batches', NULL, NULL),
           ('lease_recovery_end', 'EXECUTE', NULL),
           ('lease_release', 'EXECUTE', NULL),
           ('lease_release_all', 'EXECUTE', NULL),
           ('lease_release_each', 'EXECUTE', 'lease_release'),
           ('lease_release_nowait', 'EXECUTE', 'lease_release'),
           ('lease_renew', 'EXECUTE', NULL),
           ('lease_renew_all', 'EXECUTE', NULL),
           ('lease_renew_each', 'EXECUTE', 'lease_renew'),
           ('lease_reopen', 'EXECUTE', NULL),
           ('lease_set_note', 'EXECUTE', NULL),
           ('lease_token', 'EXECUTE', NULL),
           ('lease_try', 'EXECUTE', NULL),
           ('lease_try_all', 'EXECUTE', NULL),
           ('lease_try_any', 'EXECUTE', NULL),
           ('lease_try_each', 'EXECUTE', 'lease_try'),
           ('lease_watch', 'EXECUTE', NULL),
           -- runs
           ('dist_lock_run', NULL, 'dist_lock'),
           ('dist_lock_guard', NULL, NULL),
           ('dist_lock_held_run', 'SELECT, UPDATE', 'lease_try'),
           ('dist_lock_own_run', 'SELECT, DELETE', 'lease_try'),
           ('lease_runs', 'SELECT', 'leases'),
           ('dist_lock_require', 'EXECUTE', 'leases'),
           ('lease_period', 'EXECUTE', 'leases'),
           ('lease_run_due', 'EXECUTE', 'leases'),
           ('dist_lock_add_run', 'EXECUTE', 'lease_try'),
           ('dist_lock_prepare_write', 'EXECUTE', 'lease_try'),
           ('lease_run_finish', 'EXECUTE', 'lease_try'),
           ('lease_run_forget', 'EXECUTE', 'lease_try'),
           ('lease_run_purge', 'EXECUTE', 'lease_try'),
           ('lease_run_start', 'EXECUTE', 'lease_try'),
           ('lease_try_once', 'EXECUTE', 'lease_try'),
           ('dist_lock_check_run', 'EXECUTE', 'lease_run_due'),
           ('dist_lock_is_related', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_overdue', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_overlap', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_period_of', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_new_run', 'INSERT', 'dist_lock_add_run'),
           ('dist_lock_purge_runs', 'EXECUTE', 'lease_run_purge'),
           ('dist_lock_purge_keys', 'EXECUTE', 'dist_lock_purge_runs'),
           ('dist_lock_start_run', 'EXECUTE', 'dist_lock_add_run'),
           ('lease_purge_all', 'EXECUTE', 'lease_run_purge'),
           ('dist_lock_purge_leases', 'EXECUTE', 'lease_purge_all'),
           ('lease_purge_prefix', 'EXECUTE', 'lease_purge_all'),
           ('lease_run_check', 'EXECUTE', 'lease_run_due'),
           ('lease_run_start_per', 'EXECUTE', 'lease_run_start'),
           ('lease_try_once_per', 'EXECUTE', 'lease_try_once')
$$;

-- Returns the routines of this schema that have one of these names. Each version has this function and the next.
CREATE OR REPLACE FUNCTION lease_internal.public_routines(schema regnamespace) RETURNS SETOF regprocedure
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_proc WHERE pronamespace = schema AND proname IN (SELECT name FROM lease_internal.public_names())
$$;

CREATE OR REPLACE FUNCTION lease_internal.public_relations(schema regnamespace) RETURNS SETOF regclass
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_class WHERE relnamespace = schema AND relname IN (SELECT name FROM lease_internal.public_names())
$$;

-- Returns all objects of an installation in this schema, as GRANT names them. `name` is NULL for internal objects.
CREATE OR REPLACE FUNCTION lease_internal.objects(schema regnamespace)
RETURNS TABLE (kind text, object text, name text, owner oid, acl aclitem[])
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT 'SCHEMA', nspname::text, NULL, nspowner, nspacl FROM pg_namespace WHERE nspname = 'lease_internal'
    UNION ALL
    SELECT 'TABLE', oid::regclass::text, CASE WHEN relnamespace = schema THEN relname::text END, relowner, relacl
      FROM pg_class
     WHERE relnamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_relations(schema))
    UNION ALL
    SELECT 'ROUTINE', oid::regprocedure::text, CASE WHEN pronamespace = schema THEN proname::text END, proowner,
           COALESCE(proacl, acldefault('f', proowner))
      FROM pg_proc
     WHERE pronamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_routines(schema))
$$;

DECLARE
    found_object pg_catalog.text;
BEGIN
    SELECT object INTO found_object FROM lease_internal.objects(target)
     WHERE name IS NOT NULL AND (name = ANY (old_objects) AND pg_get_userbyid(owner) = current_user) IS NOT TRUE;
    IF FOUND THEN
        RAISE duplicate_object USING MESSAGE = format('%s already exists', found_object),
            HINT = 'Rename it, or put another schema first in "search_path".';
    END IF;
END;

PERFORM set_config('search_path', target::text || ', pg_temp', true);
