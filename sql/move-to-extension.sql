-- Replaces the hosted script by the extension, and keeps leases and tokens. Run it with psql -f, as a superuser.
--
-- - The server needs the extension's files. To change servers too, first dump and restore the database in its hosted form.
-- - You must trust the owner of the hosted objects, because this script calls functions that it can modify.
-- - A move is one transaction. It keeps leases, tokens, notes, runs, fence triggers and privileges other than TRIGGER and
--   REFERENCES. It drops any indexes that you have added, and your objects that depend on lease_internal.
-- - Calls that are running or waiting fail, so pick a quiet time.
-- - It is refused during a recovery period, while a fence is open, if your objects depend on the lease functions or tables,
--   or if a lease is held and more than 20,000 runs are stored.
-- - The settings that you have changed become database settings for new sessions, and the previous owner keeps its
--   privileges on the tables and functions. No role keeps EXECUTE on lease_skip_recovery(), which would affect all databases.
\ir move/begin.sql

DO $$ BEGIN
    -- Next to the extension, another role may have planted lease_internal, so call nothing there.
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') THEN
        RAISE duplicate_object USING MESSAGE = 'the database already has the extension "lease"';
    ELSIF lease_internal.has_lost_rights() THEN -- The move would let all roles break leases.
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the leases were restored without their privileges',
            HINT = 'Run lease-hosted-plain.sql again, and then this script.';
    END IF;
END $$;

-- Brings both forms to the same version. After a restore, the owner may lack the right for that.
SELECT DISTINCT nspowner::regrole AS owner, pronamespace::regnamespace AS schema,
       NOT has_schema_privilege(nspowner, pronamespace, 'CREATE') AS lacks_right
  FROM pg_proc JOIN pg_namespace ON nspowner = proowner AND nspname = 'lease_internal'
 WHERE proname = 'lease_try' AND 'search_path=lease_internal, pg_temp' = ANY (proconfig) \gset
\if :lacks_right
    GRANT CREATE ON SCHEMA :schema TO :owner;
\endif
SET LOCAL client_min_messages = warning;
SET LOCAL ROLE :owner;
SET LOCAL search_path = ''; -- the script would warn that it does not move to pg_catalog
\ir lease-hosted-plain.sql
SET LOCAL search_path = pg_catalog, pg_temp;
RESET ROLE;
\if :lacks_right
    REVOKE CREATE ON SCHEMA :schema FROM :owner;
\endif

-- Locks each view before those that it reads, as queries do. The last lock also waits for all open fences.
SELECT format('ALTER VIEW %s OWNER TO %s', oid::regclass, relowner::regrole) FROM pg_class
 WHERE relkind = 'v' AND oid IN (SELECT lease_internal.public_relations(:'schema')) ORDER BY oid DESC \gexec
LOCK TABLE lease_internal.lease_row;

-- The extension's dist_lock has CHECK constraints that the hosted one lacks.
DO $$
DECLARE
    invalid text := (SELECT min(name) FROM lease_internal.lease_row
                      WHERE octet_length(name) NOT BETWEEN 1 AND 255 OR octet_length(owner) NOT BETWEEN 1 AND 255);
BEGIN
    IF invalid IS NOT NULL THEN
        RAISE check_violation USING MESSAGE = format('lease "%s" has an invalid name or owner', invalid),
            DETAIL = 'Names and owners must have 1 to 255 bytes.',
            HINT = 'Correct or delete its row in "dist_lock", and run the script again.';
    END IF;
END $$;

SELECT GREATEST((SELECT max(last_token) FROM lease_internal.gate), (SELECT max(token) FROM lease_internal.purged), 0)
       AS last_token \gset
DO $$ BEGIN
    SET LOCAL search_path = lease_internal, pg_temp;
    IF recovery_end() IS NOT NULL THEN
        RAISE object_in_use USING MESSAGE = 'cannot move the leases while the server is in a recovery period',
            HINT = 'Run the script again later.';
    END IF;
    SET LOCAL search_path = pg_catalog, pg_temp;
END $$;
SELECT format('ALTER DATABASE %I SET lease.%s = ''%s s''', current_database(), name, ceil(extract(epoch FROM value)))
  FROM (VALUES ('max_ttl', lease_internal.max_ttl(), interval '0'), ('failover_grace', lease_internal.failover_grace(), '30 s'),
               ('recovery_grace', lease_internal.recovery_grace(), '0')) AS s (name, value, default_value)
 WHERE value <> default_value
    OR CASE WHEN name = 'failover_grace' THEN NULLIF(current_setting('lease.' || name, true), '')::interval < value END \gexec
CREATE TEMP TABLE routine (oid) ON COMMIT DROP AS SELECT lease_internal.public_routines(:'schema')::oid;
SELECT quote_ident(current_user) AS next_owner \gset
\ir move/save.sql
CREATE TEMP TABLE fence_trigger ON COMMIT DROP AS
SELECT oid, pg_describe_object(tableoid, oid, 0) AS description FROM pg_trigger WHERE tgfoid IN (TABLE routine);
\ir hosted/drop.sql

-- Dropping lease_internal cascades to any trigger whose condition uses that schema, and would leave its table unfenced.
DO $$
DECLARE
    dropped text := (SELECT min(description) FROM fence_trigger WHERE oid NOT IN (SELECT oid FROM pg_trigger));
BEGIN
    IF dropped IS NOT NULL THEN
        RAISE dependent_objects_still_exist USING MESSAGE = dropped || ' depends on schema lease_internal',
            HINT = 'Change its WHEN condition, and run the script again.';
    END IF;
END $$;

CREATE EXTENSION lease SCHEMA :schema;
SELECT setval(tableoid, GREATEST(last_value, :last_token)) FROM :schema.dist_lock_token \gset
\ir move/restore.sql
COMMIT;
