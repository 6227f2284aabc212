-- Updates lease from 1.2 to 1.3.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.3'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION lease_try_each(names text[], owners text[], ttls interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;

COMMENT ON FUNCTION lease_try_each(text[], text[], interval[]) IS
'Tries several leases, each with its own owner and ttl, and never waits for a gate or a row. Returns an answer for each lease. A token: the owner holds the lease. 0: lease_try() would return false. NULL: unchanged, call lease_try().';

CREATE FUNCTION lease_release_each(names text[], owners text[], keeps interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_release_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_release_each(text[], text[], interval[]) IS
'Releases several leases, each with its own owner and keep, and never waits for a gate or a row. Returns an answer for each lease. 1: released. 0: the owner does not hold the lease. NULL: unchanged, call lease_release().';
