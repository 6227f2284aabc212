-- Drops all objects of the script, in any version, and also if some of them are already gone.
-- Invariant: it fails if a view, trigger or foreign key of the user depends on one of the public objects.

SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL client_min_messages = warning;
SET LOCAL citus.enable_ddl_propagation = off;

-- If lease_internal was dropped, recreate the functions that find the remaining objects.
SELECT to_regproc('lease_internal.public_routines') IS NULL AND EXISTS (
           SELECT FROM pg_proc WHERE proname = 'lease_try' AND pg_get_userbyid(proowner) = current_user
                                 AND 'search_path=lease_internal, pg_temp' = ANY (proconfig)) AS lacks_internals \gset
\if :lacks_internals
    DROP SCHEMA IF EXISTS lease_internal CASCADE;
    CREATE SCHEMA lease_internal;
    \ir names.sql
    \ir objects.sql
\endif

-- Up to version 1.5, public_routines() and public_relations() compare only names, and so include the user's objects.
SELECT to_regproc('lease_internal.public_objects') IS NULL
       AND NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'lease_hosted') AS needs_signatures \gset
\if :needs_signatures
    \ir names.sql
\endif

DO $$
DECLARE
    target regnamespace;
    callers text; -- routines that depend on views or other routines
    routines text;
    views text;
    tables text;
BEGIN
    IF EXISTS (SELECT FROM pg_extension WHERE extname = 'lease_hosted') THEN
        DROP EXTENSION lease_hosted;
        RETURN;
    ELSIF to_regproc('lease_internal.home') IS NOT NULL THEN
        target := (SELECT schema FROM lease_internal.home());
    ELSE
        SELECT pronamespace INTO target FROM pg_proc JOIN pg_namespace ON nspowner = proowner AND nspname = 'lease_internal'
         WHERE proname = 'lease_try' AND 'search_path=lease_internal, pg_temp' = ANY (proconfig);
    END IF;
    SELECT string_agg(r::text, ', ') FILTER (WHERE relkind = 'v'), string_agg(r::text, ', ') FILTER (WHERE relkind = 'r')
      INTO views, tables FROM lease_internal.public_relations(target) AS r JOIN pg_class ON oid = r
     WHERE relname IN (SELECT name FROM lease_internal.public_objects() WHERE arguments IS NULL);
    SELECT string_agg(r::text, ', ') FILTER (WHERE is_caller), string_agg(r::text, ', ') FILTER (WHERE NOT is_caller)
      INTO callers, routines FROM lease_internal.public_routines(target) AS r,
           LATERAL (SELECT prosqlbody IS NOT NULL AND pronargs > 0 FROM pg_proc WHERE oid = r) AS p (is_caller)
     WHERE lease_internal.has_listed_signature(r);
    EXECUTE concat_ws('; ', 'DROP ROUTINE ' || callers, 'DROP VIEW ' || views, 'DROP ROUTINE ' || routines,
                      'DROP SCHEMA lease_internal CASCADE', 'DROP TABLE ' || tables);
END $$;
