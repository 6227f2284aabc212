-- Ends the install script: makes pg_dump save the runs, and sets the initial privileges.
-- Invariant: an ordinary role changes leases and runs only through the functions and their views.

SELECT pg_catalog.pg_extension_config_dump('dist_lock_run'::pg_catalog.regclass, '');

-- All roles may call the other functions, unless default privileges say otherwise.
REVOKE ALL ON ROUTINE lease_break(text), lease_skip_recovery(), lease_purge(interval), lease_purge_batches(interval, bigint)
  FROM PUBLIC;

REVOKE ALL ON dist_lock, dist_lock_note, dist_lock_run, dist_lock_token, dist_lock_grace, dist_lock_recovery FROM PUBLIC;
-- The owner of the database can dump it. For a restore, it also needs INSERT on dist_lock.
GRANT SELECT ON dist_lock TO pg_database_owner;
GRANT SELECT ON dist_lock_note, leases, lease_waiters, lease_recovery, lease_runs TO PUBLIC;
GRANT SELECT, INSERT ON dist_lock_note, dist_lock_run TO pg_database_owner;

-- A column of this type in another table would keep an update from altering dist_lock.
REVOKE ALL ON TYPE dist_lock FROM PUBLIC;
-- pg_dump would warn of these initial privileges of a row type. The server forgets them when the type leaves the
-- extension. Before PostgreSQL 17, the type has to join the extension first.
DO LANGUAGE plpgsql '
BEGIN
    ALTER EXTENSION lease ADD TYPE dist_lock;
EXCEPTION WHEN object_not_in_prerequisite_state THEN
    NULL;
END';
ALTER EXTENSION lease DROP TYPE dist_lock;

GRANT SELECT, UPDATE ON dist_lock_held_run TO PUBLIC;
GRANT INSERT ON dist_lock_new_run TO PUBLIC;
GRANT SELECT, DELETE ON dist_lock_own_run TO PUBLIC;

SET LOCAL search_path = pg_catalog, pg_temp;

-- Revokes what default privileges have added on the views of the runs. A role could change the runs of others with it.
DO LANGUAGE plpgsql $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('REVOKE %s ON %s FROM %s', privilege_type, c.oid::regclass,
                      CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
          FROM pg_extension JOIN pg_class AS c ON relnamespace = extnamespace, aclexplode(relacl)
         WHERE extname = 'lease' AND grantee <> relowner
           AND CASE relname WHEN 'lease_runs' THEN privilege_type <> 'SELECT'
                            WHEN 'dist_lock_held_run' THEN grantee <> 0 OR privilege_type NOT IN ('SELECT', 'UPDATE')
                            WHEN 'dist_lock_new_run' THEN grantee <> 0 OR privilege_type <> 'INSERT'
                            WHEN 'dist_lock_own_run' THEN grantee <> 0 OR privilege_type NOT IN ('SELECT', 'DELETE') END
    LOOP
        EXECUTE command;
    END LOOP;
END $$;
