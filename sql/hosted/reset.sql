-- Revokes all privileges if a restore has damaged them, so that rights.sql grants those of a new installation.
-- Invariant: a role that was admitted by name keeps what admit() gave it, because its jobs may be running. No other
-- privilege survives.

resets_rights := resets_rights OR (installed IS NOT NULL AND lease_internal.has_lost_rights());
IF resets_rights THEN
    DECLARE
        grants pg_catalog.text[];
        roles pg_catalog.text;
    BEGIN
        -- admit() grants USAGE on lease_internal, but pg_restore --schema omits that. The role then still has EXECUTE on
        -- home(), and not on the private seed(), whereas default privileges would cover both.
        WITH old AS (SELECT * FROM lease_internal.rights()),
        admitted AS (
            SELECT grantee FROM old WHERE kind = 'SCHEMA'
            UNION (SELECT grantee FROM old WHERE object = 'lease_internal.home()'
                   EXCEPT SELECT grantee FROM old WHERE object = 'lease_internal.seed()'))
        SELECT array_agg(format('GRANT %s ON %s %s TO %s', privilege, kind, object, role)), string_agg(DISTINCT role, ', ')
          INTO grants, roles
          FROM old JOIN admitted USING (grantee) JOIN lease_internal.public_objects() USING (name)
         WHERE name = ANY (old_objects) AND strpos(privileges, privilege) > 0 AND grantee <> 0
           AND NOT EXISTS (SELECT FROM lease_internal.web_roles() AS web WHERE pg_has_role(web, grantee, 'USAGE'));

        PERFORM lease_internal.run_each(ARRAY(
            SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object, role) FROM lease_internal.rights()
        ) || grants);
        RAISE WARNING 'the privileges on the lease objects were reset to those of a new installation' USING
            DETAIL = concat('A restore, migration, GRANT or DROP had damaged them.',
                            ' These roles remain admitted: ' || roles || '.'),
            HINT = 'Repeat your calls of lease_internal.admit() and lease_internal.lock_down(), '
                   'and your own GRANT and REVOKE statements.';
    END;
END IF;
