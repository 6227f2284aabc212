-- Revokes all privileges if a restore has damaged them, so that rights.sql grants those of a new installation.
-- Invariant: the roles in `admitted` keep those of their privileges that admit() gives, because their jobs may be
-- running. No other privilege survives, and a web API role keeps none.

-- schema.sql has asked the installed version, but version 1.1 overlooks private routines that PUBLIC may execute.
resets_rights := resets_rights OR (installed IS NOT NULL AND lease_internal.has_lost_rights());
IF resets_rights THEN
    DECLARE
        kept_grants CONSTANT pg_catalog.text[] := ARRAY(
            SELECT format('GRANT %s ON %s %s TO %s', privilege, kind, object, role)
              FROM lease_internal.rights() JOIN lease_internal.public_objects() USING (name)
             WHERE grantee = ANY (admitted) AND grantee <> 0 AND name = ANY (old_objects) AND strpos(privileges, privilege) > 0
               AND NOT EXISTS (SELECT FROM lease_internal.web_roles() AS web WHERE pg_has_role(web, grantee, 'MEMBER')));
        spared record;
    BEGIN
        -- Unlike rights(), these queries include the privileges on single columns.
        PERFORM lease_internal.run_each(ARRAY(
            SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object,
                                   COALESCE(NULLIF(grantee, 0)::regrole::text, 'PUBLIC'))
              FROM lease_internal.objects(target)
                   LEFT JOIN pg_attribute ON attrelid::regclass::text = object AND kind = 'TABLE' AND NOT attisdropped,
                   aclexplode(acl || attacl)
             WHERE grantee <> owner
        ));

        -- REVOKE can spare what another role has granted. Such a grant on lease_break() would take effect only now,
        -- when require_intact_rights() stops refusing the call.
        SELECT privilege_type, object, grantor::regrole, COALESCE(NULLIF(grantee, 0)::regrole::text, 'PUBLIC') AS role
          INTO spared FROM lease_internal.objects(target)
               LEFT JOIN pg_attribute ON attrelid::regclass::text = object AND kind = 'TABLE' AND NOT attisdropped,
               aclexplode(acl || attacl)
         WHERE grantee <> owner;
        IF FOUND THEN
            RAISE dependent_privilege_descriptors_still_exist USING
                MESSAGE = format('cannot reset the %s privilege on %s that role %s has granted to %s',
                                 spared.privilege_type, spared.object, spared.grantor, spared.role),
                HINT = format('Revoke it as role %s, and run the script again. '
                              'If that role has lost its grant option, give it back first.', spared.grantor);
        END IF;
        PERFORM lease_internal.run_each(kept_grants);
    END;
    RAISE WARNING 'the privileges on the lease objects were reset' USING
        DETAIL = concat('A restore, migration, GRANT or DROP had damaged them.',
            (SELECT ' All roles may now acquire leases.' WHERE NOT EXISTS (SELECT FROM lease_internal.web_roles())),
            (SELECT ' These roles keep their access: ' || string_agg(DISTINCT role, ', ') || '.' FROM lease_internal.rights())),
        HINT = 'Repeat your calls of lease_internal.admit() and lease_internal.lock_down(), '
               'and your own GRANT and REVOKE statements.';
END IF;
