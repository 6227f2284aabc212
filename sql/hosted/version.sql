-- Creates the schema lease_internal, and records the version.
-- Invariant: no script of an older version changes this installation.

IF installed IS NULL THEN
    CREATE SCHEMA lease_internal;
END IF;
-- leasectl takes the version from the schema's comment, which every role can read.
EXECUTE format($$
    CREATE OR REPLACE FUNCTION lease_internal.script_version() RETURNS text IMMUTABLE RETURN '%1$s';
    COMMENT ON SCHEMA lease_internal IS 'Used by lease_try() and the other functions of lease-hosted-plain.sql. Version %1$s.'
$$, array_to_string(script_version, '.'));

-- The scripts of version 1.1 do not check the version. They all call this function first, so it stops them.
CREATE OR REPLACE FUNCTION lease_internal.public_schema() RETURNS regnamespace
LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('the database has lease %s, which is newer than this script', lease_internal.script_version()),
        HINT = 'Use the scripts of the installed version.';
END $$;
