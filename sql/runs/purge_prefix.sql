-- Deletes the leases and runs of names that are used once.
-- Invariant: it reads only the rows of the prefix, and keeps all rows that lease_purge_all() keeps.

-- A procedure that commits cannot have a SET clause. So each of its transactions sets search_path and the planner.
CREATE OR REPLACE PROCEDURE lease_purge_prefix(older_than interval, prefix text, keep_last boolean DEFAULT true,
                                               INOUT leases bigint DEFAULT NULL, INOUT runs bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
#variable_conflict use_variable
DECLARE
    cutoff pg_catalog.timestamptz;
    last_lease pg_catalog.text := '';            -- the last name that was read, or NULL at the end
    last_run pg_catalog.text[] := ARRAY['', '']; -- likewise, a name and a key
    names pg_catalog.text[];
    keys pg_catalog.text[];
    batch pg_catalog.record;
    was_refused boolean := false;
BEGIN
    leases := 0;
    runs := 0;
    WHILE last_run IS NOT NULL LOOP
        COMMIT; -- fails inside a transaction block
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED; -- at a stricter level, a try of an old name would end the purge
        SET LOCAL search_path = pg_catalog, pg_temp;
        PERFORM @set_search_path@;
        -- Only a plan for the given prefix has its range in an index. The statistics of such names are soon outdated.
        SET LOCAL plan_cache_mode = force_custom_plan;
        SET LOCAL enable_seqscan = off;
        SET LOCAL enable_bitmapscan = off;
        SET LOCAL jit = off;
        IF older_than IS NULL OR prefix IS NULL OR keep_last IS NULL THEN
            RAISE null_value_not_allowed USING MESSAGE = 'older_than, prefix and keep_last must not be null';
        ELSIF octet_length(prefix) NOT BETWEEN 1 AND 255 THEN
            RAISE invalid_parameter_value USING MESSAGE = 'prefix must have 1 to 255 bytes',
                HINT = 'To purge all names, call lease_purge_all().';
        ELSIF older_than < '0' THEN
            RAISE invalid_parameter_value USING MESSAGE = 'older_than must not be negative';
        END IF;
        cutoff := clock_timestamp() - date_part('epoch', LEAST(older_than, interval '1000 years')) * interval '1 s';

        IF last_lease IS NOT NULL THEN
            SELECT pg_catalog.max(l.name), pg_catalog.array_agg(l.name) FILTER (WHERE l.expiry IS NULL OR l.expiry <= cutoff)
              INTO last_lease, names
              FROM (SELECT l.name, l.expiry FROM leases AS l
                     WHERE starts_with(l.name, prefix COLLATE "C") AND l.name > last_lease COLLATE "C"
                     ORDER BY l.name LIMIT 500) AS l;
            leases := leases + dist_lock_purge_leases(COALESCE(names, '{}'), older_than);
        ELSE
            -- The first query continues the last name, which may have millions of keys.
            SELECT pg_catalog.max(ARRAY[r.name, r.key]), pg_catalog.array_agg(r.name) FILTER (WHERE r.started_at <= cutoff),
                   pg_catalog.array_agg(r.key) FILTER (WHERE r.started_at <= cutoff)
              INTO last_run, names, keys
              FROM ((SELECT r.name, r.key, r.started_at FROM lease_runs AS r
                      WHERE r.name = last_run[1] COLLATE "C" AND r.key > last_run[2] COLLATE "C" ORDER BY r.key LIMIT 2000)
                    UNION ALL
                    (SELECT r.name, r.key, r.started_at FROM lease_runs AS r
                      WHERE starts_with(r.name, prefix COLLATE "C") AND r.name > last_run[1] COLLATE "C"
                      ORDER BY r.name, r.key LIMIT 2000)
                    ORDER BY 1, 2 LIMIT 2000) AS r;
            batch := dist_lock_purge_keys(names, keys, cutoff, keep_last);
            runs := runs + batch.deleted;
            was_refused := was_refused OR batch.refused;
        END IF;
    END LOOP;
    COMMIT;
    IF was_refused THEN
        RAISE WARNING 'old runs of other roles were not purged' USING
            HINT = 'A role with DELETE on "dist_lock_run" may purge all runs.';
    END IF;
END $$;
COMMENT ON PROCEDURE lease_purge_prefix(interval, text, boolean, bigint, bigint) IS
'Does the same as lease_purge_all(), for the leases and runs whose names begin with "prefix". Reads only their rows.';
