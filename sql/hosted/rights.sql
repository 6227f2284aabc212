-- Sets the rights on new objects, and the planner's options for the functions. A new installation has the rights of the
-- extension, unless the server has roles of a web API. Then only its owner has rights.
-- Invariant: a later run of the script keeps the rights that an administrator has given on public objects.

IF old_objects IS NULL OR (installed IS NOT NULL AND lease_internal.has_lost_rights()) THEN
    old_objects := '{}';
END IF;

-- Default privileges may have given each new object to other roles.
PERFORM lease_internal.run_each(ARRAY(
    SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object, role) FROM lease_internal.rights()
     WHERE COALESCE(name, object) <> ALL (old_objects)));

PERFORM lease_internal.run_each(ARRAY(
    SELECT format('GRANT %s ON %s %s TO %s', COALESCE(n.privileges, m.privilege), o.kind, o.object, m.role)
      FROM lease_internal.objects(target) AS o JOIN lease_internal.public_names() AS n USING (name)
           JOIN lease_internal.rights() AS m ON m.name = n.model
     WHERE o.name <> ALL (old_objects) AND (n.privileges IS NULL OR m.privilege IN ('SELECT', 'EXECUTE'))
    UNION ALL -- a role that could dump the internal tables still can
    SELECT format('GRANT SELECT ON %s TO %s', o.object, m.role)
      FROM lease_internal.rights() AS m, (VALUES ('lease_internal.timeline')) AS o (object)
     WHERE o.object <> ALL (old_objects) AND m.object = 'lease_internal.gate' AND m.privilege = 'SELECT'
    UNION ALL
    SELECT format('GRANT %s ON %s %s TO PUBLIC', n.privileges, o.kind, o.object)
      FROM lease_internal.objects(target) AS o JOIN lease_internal.public_names() AS n USING (name)
     WHERE old_objects = '{}' AND n.privileges IS NOT NULL AND NOT EXISTS (SELECT FROM lease_internal.web_roles())));

-- With this right, the schema never looks as after a restore without privileges.
GRANT USAGE ON SCHEMA lease_internal TO pg_monitor;
PERFORM lease_internal.share_internals();

PERFORM set_config('client_min_messages', settings ->> 'client_min_messages', true);
IF old_objects = '{}' AND EXISTS (SELECT FROM lease_internal.web_roles()) THEN
    RAISE NOTICE 'only role "%" may use leases, because the server has roles of a web API', current_user USING
        HINT = 'To admit the role of an application, run CALL lease_internal.admit(''role'').';
END IF;
PERFORM lease_internal.warn_of_web_roles();

-- A session keeps the plans that it made while the tables were small. They have to use the indexes all the same.
PERFORM lease_internal.run_each(ARRAY(
    SELECT format('ALTER FUNCTION %s SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan',
                  oid::regprocedure)
      FROM pg_proc
     WHERE prosecdef
       AND (pronamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_routines(target)))));
