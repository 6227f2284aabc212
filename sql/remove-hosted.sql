-- Removes what lease-hosted.sql has created, and all leases: psql -f remove-hosted.sql
-- It calls functions that the owner of the hosted objects can modify, so run it only if you trust that role.
\set ON_ERROR_STOP on
\set QUIET on
BEGIN;
SET LOCAL search_path = pg_catalog, pg_temp;

-- drop.sql calls functions in lease_internal. Next to the extension, another role may have planted that schema.
-- current_user would not do, because the database's owner can choose it with ALTER DATABASE .. SET role.
DO $$ BEGIN
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') AND NOT EXISTS (
        SELECT FROM pg_namespace WHERE nspname = 'lease_internal' AND pg_get_userbyid(nspowner) = session_user
    ) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the database has the extension "lease"',
            HINT = 'Remove it with DROP EXTENSION. If the hosted script is installed too, connect as its owner to remove it.';
    END IF;
END $$;

\ir hosted/drop.sql
COMMIT;
