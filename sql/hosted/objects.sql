-- Finds the objects of an installation in the catalog.
-- Invariant: this file is plain SQL, because drop.sql includes it too.

-- An upgrade or a restored dump can bring helpers that are no longer part of an installation.
DROP FUNCTION IF EXISTS lease_internal.public_names, lease_internal.acquire_round, lease_internal.accept_invalidations;

-- Returns the routines in this schema that names.sql lists. Later scripts call this function and the next one to
-- inspect an installation, so every version must have both.
CREATE OR REPLACE FUNCTION lease_internal.public_routines(schema regnamespace) RETURNS SETOF regprocedure
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_proc
     WHERE pronamespace = schema AND proname = ANY (ARRAY(SELECT name::name FROM lease_internal.public_objects()))
       AND lease_internal.has_listed_signature(oid)
$$;

CREATE OR REPLACE FUNCTION lease_internal.public_relations(schema regnamespace) RETURNS SETOF regclass
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_class
     WHERE relnamespace = schema AND relname IN (SELECT name FROM lease_internal.public_objects() WHERE arguments IS NULL)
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
