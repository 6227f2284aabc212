-- The views of leases, waiters and the recovery period, with the functions that they read.
-- Invariant: a role sees an owner only if it has the privileges of the holder's role or of pg_read_all_stats.

CREATE FUNCTION lease_activity(OUT name text, OUT pid integer, OUT kind text, OUT waits_since timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'lease_activity'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_activity() IS
'Lists the sessions that wait for, watch or fence a lease. The views "leases" and "lease_waiters" call this function, so query those instead.';

-- An older lease.so returns all activity here, so callers filter the result.
CREATE FUNCTION dist_lock_places(OUT name text, OUT pid integer, OUT kind text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'lease_activity'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION dist_lock_places() IS
'Internal. Lists the waiters that poll, without reading "dist_lock".';

CREATE VIEW lease_waiters AS
SELECT a.name,
       a.pid,
       a.kind,
       CASE WHEN a.kind OPERATOR(pg_catalog.=) 'acquire'
            THEN pg_catalog.row_number() OVER (PARTITION BY a.name, a.kind ORDER BY a.waits_since NULLS FIRST, a.pid)
       END AS position,
       COALESCE(a.waits_since, s.xact_start) AS since
FROM lease_activity() AS a
     LEFT JOIN pg_catalog.pg_stat_activity AS s ON s.pid OPERATOR(pg_catalog.=) a.pid;
COMMENT ON VIEW lease_waiters IS 'Waiters for a lease, and sessions that use one in an open transaction.';
COMMENT ON COLUMN lease_waiters.name IS 'Name of the lease; NULL if it has no row yet.';
COMMENT ON COLUMN lease_waiters.pid IS 'Process ID of the session; NULL for a prepared transaction, or a waiter that polls.';
COMMENT ON COLUMN lease_waiters.kind IS
'What the session is doing. acquire: waiting in the queue. watch: waiting for a change. fence: has called lease_fence(), or is waiting in that call. busy: has an uncommitted acquisition, renewal, release or break.';
COMMENT ON COLUMN lease_waiters.position IS 'Position in the queue, starting at 1; NULL unless kind is acquire.';
COMMENT ON COLUMN lease_waiters.since IS 'Start of the wait or, if the session does not wait, of its transaction. Only the session''s role and pg_read_all_stats see the start of a transaction.';

-- The view counts the blocking waiters in pg_locks, because lease_waiters reads the whole table.
-- 27650 is lock_kind_queue in src/locks/gate.cpp.
CREATE VIEW leases AS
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
       CASE WHEN q.lengths IS NULL THEN 0
            ELSE COALESCE((q.lengths OPERATOR(pg_catalog.->) pg_catalog.left(pg_catalog.encode(pg_catalog.sha256(
                     pg_catalog.convert_to(d.name, pg_catalog.getdatabaseencoding())), 'hex'), 16))::pg_catalog.int8, 0)
       END OPERATOR(pg_catalog.+) COALESCE(p.places, 0) AS waiters,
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
     LEFT JOIN (SELECT pg_catalog.jsonb_object_agg(pg_catalog.encode(w.digest, 'hex'), w.waiters) AS lengths
                FROM (SELECT pg_catalog.oidsend(l.classid) OPERATOR(pg_catalog.||) pg_catalog.oidsend(l.objid) AS digest,
                             pg_catalog.count(*) AS waiters
                      FROM pg_catalog.pg_locks AS l
                           JOIN pg_catalog.pg_database AS b ON b.oid OPERATOR(pg_catalog.=) l.database
                      WHERE l.locktype OPERATOR(pg_catalog.=) 'advisory' AND l.objsubid OPERATOR(pg_catalog.=) 27650
                        AND b.datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
                        AND NOT EXISTS (SELECT FROM lease_activity() LIMIT 0) -- only checks the right to see waiters
                      GROUP BY digest) AS w) AS q
            ON true
     LEFT JOIN (SELECT a.name, pg_catalog.count(*) AS places FROM dist_lock_places() AS a
                WHERE a.pid IS NULL AND a.kind OPERATOR(pg_catalog.=) 'acquire' GROUP BY a.name) AS p
            ON p.name OPERATOR(pg_catalog.=) d.name
     LEFT JOIN dist_lock_note AS n
            ON n.name OPERATOR(pg_catalog.=) d.name AND n.token OPERATOR(pg_catalog.=) d.token;
COMMENT ON VIEW leases IS 'The leases, as they are at this moment.';
COMMENT ON COLUMN leases.name IS 'Name of the lease.';
COMMENT ON COLUMN leases.owner IS
'Owner that holds the lease, or held it until it expired. NULL unless the caller has the privileges of the holder''s role or of pg_read_all_stats.';
COMMENT ON COLUMN leases.state IS
'held, expired (and not acquired since), cooling (released with "keep", and not yet available) or free.';
COMMENT ON COLUMN leases.token IS 'Fencing token of the latest acquisition.';
COMMENT ON COLUMN leases.role IS 'Role that last acquired the lease.';
COMMENT ON COLUMN leases.acquired_at IS 'When the lease was last acquired.';
COMMENT ON COLUMN leases.renewed_at IS 'When the lease was last acquired or renewed.';
COMMENT ON COLUMN leases.expiry IS
'When the lease expires or expired. After a release with "keep", when it becomes available again.';
COMMENT ON COLUMN leases.remaining IS 'Time until the expiry, or 0 after the expiry. NULL if the expiry was manually set to infinity.';
COMMENT ON COLUMN leases.session_pid IS 'Process ID of the session that the lease is attached to, if any.';
COMMENT ON COLUMN leases.waiters IS 'How many waiters are queued for the lease.';
COMMENT ON COLUMN leases.grants IS 'How many times the lease was acquired.';
COMMENT ON COLUMN leases.takeovers IS
'How many times the lease was acquired after its previous holder had let it expire.';
COMMENT ON COLUMN leases.min_margin IS
'Shortest time to expiry at any renewal since the lease was last acquired; NULL before the first renewal. Use it to choose the TTL.';
COMMENT ON COLUMN leases.last_owner IS
'Most recent owner that is recorded as having released or lost the lease. Visible to the same roles as owner.';
COMMENT ON COLUMN leases.last_end IS 'How last_owner stopped holding the lease: released, expired or broken.';
COMMENT ON COLUMN leases.note IS 'Note of the holder, from lease_set_note().';

CREATE FUNCTION lease_recovery_end()
RETURNS timestamptz
AS 'MODULE_PATHNAME', 'lease_recovery_end'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_recovery_end() IS
'Returns the time at which the server will grant leases again after a crash, failover or restore, or NULL if it is granting them now.';

CREATE VIEW lease_recovery AS
SELECT ends_at, ends_at OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp() AS remaining
FROM lease_recovery_end() AS ends_at
WHERE ends_at IS NOT NULL;
COMMENT ON VIEW lease_recovery IS
'Has one row while the server grants no leases after a crash, failover or restore, and is empty otherwise.';
COMMENT ON COLUMN lease_recovery.ends_at IS 'Time from which the server grants leases again.';
COMMENT ON COLUMN lease_recovery.remaining IS 'Time until ends_at.';
