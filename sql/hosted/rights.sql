-- Sets the rights on new objects. A new installation has the rights of the extension, unless the server has roles of a
-- web API. Then only its owner has rights.
-- Invariant: a later run of the script keeps the rights that an administrator has given on public objects.

IF old_objects IS NULL OR (installed IS NOT NULL AND lease_internal.has_lost_rights()) THEN
    old_objects := '{}';
END IF;

-- Default privileges may have given each new object to other roles.
PERFORM lease_internal.run_each(ARRAY(
    SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object, role) FROM lease_internal.rights()
     WHERE COALESCE(name, object) <> ALL (old_objects)));

DECLARE
    heir record;
BEGIN
    FOR heir IN SELECT * FROM lease_internal.public_objects() WHERE old_objects <> '{}' AND name <> ALL (old_objects) LOOP
        PERFORM lease_internal.run_each(ARRAY(
            SELECT format('GRANT %s ON %s %s TO %s', COALESCE(heir.privileges, m.privilege), o.kind, o.object, m.role)
              FROM lease_internal.objects(target) AS o, lease_internal.rights() AS m
             WHERE o.name = heir.name AND m.name = heir.model
               AND (heir.privileges IS NULL OR m.privilege IN ('SELECT', 'EXECUTE'))));
    END LOOP;
END;

PERFORM lease_internal.run_each(ARRAY(
    -- With more than its listed privileges on such a view, a role could change the runs of other roles.
    SELECT format('REVOKE %s ON %s FROM %s CASCADE', r.privilege, r.object, r.role)
      FROM lease_internal.rights() AS r JOIN lease_internal.public_objects() AS n USING (name)
     WHERE name LIKE 'dist_lock_%_run' AND r.kind = 'TABLE' AND r.privilege <> 'SELECT' AND strpos(n.privileges, r.privilege) = 0
    UNION ALL -- a role that could dump the internal tables still can
    SELECT format('GRANT SELECT ON %s TO %s', o.object, m.role)
      FROM lease_internal.rights() AS m, (VALUES ('lease_internal.timeline')) AS o (object)
     WHERE o.object <> ALL (old_objects) AND m.object = 'lease_internal.gate' AND m.privilege = 'SELECT'
    UNION ALL
    SELECT format('GRANT %s ON %s %s TO PUBLIC', n.privileges, o.kind, o.object)
      FROM lease_internal.objects(target) AS o JOIN lease_internal.public_objects() AS n USING (name)
     WHERE old_objects = '{}' AND n.privileges IS NOT NULL AND NOT EXISTS (SELECT FROM lease_internal.web_roles())));

-- With this right, the schema never looks as after a restore without privileges.
GRANT USAGE ON SCHEMA lease_internal TO pg_monitor;
PERFORM lease_internal.share_internals();

PERFORM set_config('client_min_messages', settings ->> 'client_min_messages', true);
IF old_objects = '{}' AND EXISTS (SELECT FROM lease_internal.web_roles()) THEN
    RAISE NOTICE 'only role "%" may use leases, because the server has roles of a web API', current_user USING
        HINT = 'To let an application role use leases, run CALL lease_internal.admit(''role'').';
END IF;
PERFORM lease_internal.warn_of_web_roles();
