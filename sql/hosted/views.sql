-- The views leases, lease_waiters and lease_recovery.
-- Invariant: the views are defined as in the extension. Only the search for waiting sessions differs.

-- The name is NULL for a fence or an uncommitted change, because pg_locks has only its hash, and finding the name would
-- mean reading the whole table.
CREATE OR REPLACE FUNCTION lease_activity(OUT name text, OUT pid integer, OUT kind text, OUT waits_since timestamptz)
RETURNS SETOF record
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    IF pg_is_in_recovery() THEN -- a standby cannot read the queue, which is unlogged
        RETURN;
    END IF;
    RETURN QUERY
        SELECT p.name, NULLIF(p.pid, 0), 'acquire', p.since FROM confirmed_place AS p
         WHERE p.pid IN (SELECT unnest(living_processes()));
    RETURN QUERY
        SELECT NULL, l.pid, CASE WHEN bool_and(l.is_fence) THEN 'fence' ELSE 'busy' END, NULL::timestamptz
          FROM (SELECT g.virtualtransaction, g.pid, g.mode = 'ShareLock' AND g.key <> gate_key('') AS is_fence
                  FROM gate_locks() AS g
                UNION ALL
                SELECT r.virtualtransaction, r.pid, NULL FROM pg_locks AS r JOIN pg_database AS d ON d.oid = r.database
                 WHERE d.datname = current_database() AND r.relation = 'lease_internal.lease_row'::regclass
                   AND r.mode IN ('RowShareLock', 'RowExclusiveLock')) AS l
         GROUP BY l.virtualtransaction, l.pid;
END $$;

-- Only the extension's view `leases` needs this function. It exists here so that a move keeps its privileges.
CREATE OR REPLACE FUNCTION dist_lock_places(OUT name text, OUT pid integer, OUT kind text) RETURNS SETOF record
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM require_execute('function', 'lease_activity');
    RETURN QUERY SELECT p.name, NULL::integer, 'acquire' FROM confirmed_place AS p WHERE p.pid = 0;
END $$;

CREATE OR REPLACE VIEW lease_waiters AS
SELECT a.name,
       a.pid,
       a.kind,
       CASE WHEN a.kind OPERATOR(pg_catalog.=) 'acquire'
            THEN pg_catalog.row_number() OVER (PARTITION BY a.name, a.kind ORDER BY a.waits_since NULLS FIRST, a.pid)
       END AS position,
       COALESCE(a.waits_since, s.xact_start) AS since
FROM lease_activity() AS a
     LEFT JOIN pg_catalog.pg_stat_activity AS s ON s.pid OPERATOR(pg_catalog.=) a.pid;

CREATE OR REPLACE VIEW leases AS
SELECT d.name,
       CASE WHEN r.may_see THEN d.owner END AS owner,
       r.state,
       d.token,
       d.granted_to AS role,
       d.acquired_at,
       d.renewed_at,
       d.expiry,
       CASE WHEN d.expiry OPERATOR(pg_catalog.=) 'infinity'::pg_catalog.timestamptz THEN NULL
            WHEN d.expiry OPERATOR(pg_catalog.>) c.now THEN d.expiry OPERATOR(pg_catalog.-) c.now
            ELSE '0'::pg_catalog.interval
       END AS remaining,
       d.session_pid,
       COALESCE(w.waiters, 0) AS waiters,
       d.grants,
       d.takeovers,
       d.min_margin,
       CASE WHEN r.may_see THEN
           CASE WHEN r.state OPERATOR(pg_catalog.=) 'expired' THEN d.owner ELSE d.last_owner END
       END AS last_owner,
       CASE WHEN r.state OPERATOR(pg_catalog.=) 'expired' THEN 'expired' ELSE d.last_end END AS last_end,
       CASE WHEN r.state OPERATOR(pg_catalog.=) 'held' THEN n.note END AS note
FROM ONLY dist_lock AS d
     CROSS JOIN (SELECT pg_catalog.clock_timestamp() AS now OFFSET 0) AS c
     CROSS JOIN LATERAL (
         SELECT CASE WHEN d.expiry OPERATOR(pg_catalog.>) c.now
                     THEN CASE WHEN d.owner IS NOT NULL THEN 'held' ELSE 'cooling' END
                     WHEN d.owner IS NOT NULL AND d.expiry IS NOT NULL THEN 'expired'
                     ELSE 'free'
                END AS state,
                pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')
                OR EXISTS (SELECT FROM pg_catalog.pg_roles AS o
                           WHERE o.rolname OPERATOR(pg_catalog.=) d.granted_to::pg_catalog.name
                             AND pg_catalog.pg_has_role(o.oid, 'USAGE')) AS may_see
     ) AS r
     LEFT JOIN (SELECT l.name, pg_catalog.count(*) AS waiters
                FROM lease_waiters AS l
                WHERE l.kind OPERATOR(pg_catalog.=) 'acquire'
                GROUP BY l.name) AS w
            ON w.name OPERATOR(pg_catalog.=) d.name
     LEFT JOIN dist_lock_note AS n
            ON n.name OPERATOR(pg_catalog.=) d.name AND n.token OPERATOR(pg_catalog.=) d.token;

CREATE OR REPLACE VIEW lease_recovery AS
SELECT ends_at, ends_at OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp() AS remaining
FROM lease_recovery_end() AS ends_at
WHERE ends_at IS NOT NULL;
