-- Updates lease from 1.4 to 1.5.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.5'" to load this file. \quit

CREATE OR REPLACE FUNCTION dist_lock_purge_keys(names text[], keys text[], cutoff timestamptz, keep_last boolean,
                                                OUT deleted bigint, OUT refused boolean)
LANGUAGE plpgsql COST 10000 SET jit = off SET plan_cache_mode = force_custom_plan AS $$
#variable_conflict use_variable
DECLARE
    may_delete_all CONSTANT boolean := pg_catalog.has_table_privilege('dist_lock_run', 'DELETE');
BEGIN
    -- Leaves out the last success of each name. Without `keep_last`, only a name with a younger run keeps it.
    -- The conditions on started_at select the partial index of names. The planner may drop an IS NOT NULL here.
    SELECT pg_catalog.array_agg(k.name), pg_catalog.array_agg(k.key) INTO names, keys
      FROM (SELECT g.name COLLATE "C", g.key COLLATE "C" FROM unnest(names, keys) AS g (name, key)
            EXCEPT
            SELECT n.name, (SELECT r.key FROM lease_runs AS r
                             WHERE r.name = ANY (ARRAY[n.name]) AND r.started_at >= '-infinity' AND r.succeeded
                             ORDER BY r.name DESC, r.started_at DESC LIMIT 1)
              FROM (SELECT DISTINCT pg_catalog.unnest(names) COLLATE "C") AS n (name)
             WHERE keep_last OR (SELECT r.started_at FROM lease_runs AS r
                                  WHERE r.name = ANY (ARRAY[n.name]) AND r.started_at >= '-infinity'
                                  ORDER BY r.name DESC, r.started_at DESC LIMIT 1) > cutoff) AS k;

    -- Leaves out each key that has a young or running attempt, or whose period has not ended.
    SELECT pg_catalog.array_agg(k.name), pg_catalog.array_agg(k.key), bool_or(NOT runs.may_delete) IS TRUE
      INTO names, keys, refused
      FROM unnest(names, keys) AS k (name, key),
           LATERAL (SELECT bool_and(COALESCE(r.finished_at, r.started_at) <= cutoff AND r.state <> 'running'
                                    AND (r.period_end IS NULL OR r.period_end <= clock_timestamp())) AS have_ended,
                           bool_and(may_delete_all OR pg_catalog.pg_has_role(to_regrole(quote_ident(r.role::text)), 'USAGE') IS TRUE)
                               AS may_delete
                      FROM lease_runs AS r WHERE r.name = k.name COLLATE "C" AND r.key = k.key COLLATE "C") AS runs
     WHERE runs.have_ended;

    -- Checks the age again, because an attempt may have started and succeeded since the last statement.
    DELETE FROM dist_lock_own_run AS o USING unnest(names, keys) AS k (name, key)
     WHERE o.name = k.name COLLATE "C" AND o.key = k.key COLLATE "C"
       AND (SELECT bool_and(COALESCE(r.finished_at, r.started_at) <= cutoff) FROM lease_runs AS r
             WHERE r.name = k.name COLLATE "C" AND r.key = k.key COLLATE "C");
    GET DIAGNOSTICS deleted = ROW_COUNT;
END $$;
