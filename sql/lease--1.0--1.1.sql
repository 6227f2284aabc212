-- lease 1.1: functions that 1.0 does not have.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.1'" to load this file. \quit

-- With both forms in one database, clients could take the same lease in two tables.
DO LANGUAGE plpgsql 'BEGIN IF pg_catalog.to_regclass(''lease_internal.gate'') IS NOT NULL THEN
    RAISE duplicate_object USING MESSAGE = ''the database already has the functions of lease-hosted.sql'',
        HINT = ''To replace them and keep the leases, run move-to-extension.sql.''; END IF; END';

CREATE FUNCTION lease_reopen(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_reopen'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_reopen(text) IS
'Ends the cooling time of the lease "name", so that the next try gets the lease. Allowed for roles that have the privileges of the role that held the lease last. Never ends a tenure. Returns false if the lease is not cooling.';

CREATE PROCEDURE lease_purge_batches(idle interval, INOUT deleted bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_purge_batches'
LANGUAGE C;

REVOKE ALL ON PROCEDURE lease_purge_batches(interval, bigint) FROM PUBLIC;

COMMENT ON PROCEDURE lease_purge_batches(interval, bigint) IS
'Deletes the rows of leases that have had no holder for at least "idle", as lease_purge does, but commits after each batch of some hundred rows. Returns the number of deleted rows.';

COMMENT ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) IS
'Waits for the lease "name", for at most "wait" (NULL: without a limit), and grants it to "owner" until "ttl" after the grant. Waiting sessions get the lease in the order of their calls. Returns the token, or NULL if the time is up. If the owner already holds the lease, the call extends the tenure and returns its token at once. If the input value of "token" is -1, the call only starts a new tenure, and waits for the end of the owner''s current one. Other input values of "token" have no effect.';

-- The registers of the recovery period: see doc/design-recovery.md.
CREATE SEQUENCE dist_lock_grace AS bigint;
REVOKE ALL ON SEQUENCE dist_lock_grace FROM PUBLIC;
COMMENT ON SEQUENCE dist_lock_grace IS
'The length of the next recovery period in microseconds: the longest lease.recovery_grace that was in use. Reset it with ALTER SEQUENCE .. RESTART.';

CREATE UNLOGGED SEQUENCE dist_lock_recovery AS bigint MINVALUE -9223372036854775807 START WITH 0;
REVOKE ALL ON SEQUENCE dist_lock_recovery FROM PUBLIC;
COMMENT ON SEQUENCE dist_lock_recovery IS
'Tells the server that it has recovered, because a recovery resets unlogged sequences. Otherwise a time in microseconds since 2000. Positive: when a session checked this. Negative: the end of the recovery period.';

SELECT pg_catalog.setval('dist_lock_recovery'::pg_catalog.regclass,
    ((pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.-) 946684800.0::pg_catalog.float8)
        OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8);

-- Sessions that have used the objects of version 1.0 look for new ones when the table changes.
ALTER TABLE dist_lock SET (vacuum_truncate = off);

CREATE FUNCTION lease_recovery_end()
RETURNS timestamptz
AS 'MODULE_PATHNAME', 'lease_recovery_end'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_recovery_end() IS
'Returns when the server grants leases again, if it has just recovered from a crash, a failover or a backup. Otherwise returns NULL.';

CREATE VIEW lease_recovery AS
SELECT ends_at, ends_at OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp() AS remaining
FROM lease_recovery_end() AS ends_at
WHERE ends_at IS NOT NULL;

GRANT SELECT ON lease_recovery TO PUBLIC;
COMMENT ON VIEW lease_recovery IS 'One row while the server grants no leases because it has just recovered. Otherwise no row.';
COMMENT ON COLUMN lease_recovery.ends_at IS 'Time from which the server grants leases again.';
COMMENT ON COLUMN lease_recovery.remaining IS 'Time until ends_at.';

CREATE FUNCTION lease_try_all(names text[], owner text, ttl interval)
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_try_all(text[], text, interval) IS
'Takes all of these leases until "ttl" from now, or none. Leases that the owner already holds are extended. Returns their tokens in the order of the names, or NULL if one of the leases is not available.';

CREATE PROCEDURE lease_acquire_all(names text[], owner text, ttl interval, wait interval DEFAULT NULL, INOUT tokens bigint[] DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire_all'
LANGUAGE C;

COMMENT ON PROCEDURE lease_acquire_all(text[], text, interval, interval, bigint[]) IS
'Waits until all of these leases are available together, for at most "wait" (NULL: without a limit), and grants them to "owner" until "ttl" after the grant. Holds none of them before. Returns their tokens in the order of the names, or NULL if the time is up.';

CREATE FUNCTION lease_release_all(owner text)
RETURNS text[]
AS 'MODULE_PATHNAME', 'lease_release_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_release_all(text) IS
'Releases all leases that "owner" holds, and returns their names. Leaves out leases that lease_release() would not release for the calling role.';

CREATE FUNCTION lease_hand_over(name text, owner text, successor text DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_hand_over'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_hand_over(text, text, text, bigint) IS
'Gives the lease "name" to the owner "successor", with a new token. Without "successor", gives the lease to the first session that waits for it. Returns false, with a WARNING, if "owner" does not hold the lease, or if no session can accept it.';

-- A note has the token of its tenure, so that it ends with the tenure. It is not in dist_lock, where it would
-- make each renewal write a larger row, and an uncommitted note would delay renewals.
CREATE TABLE dist_lock_note (
    name  text COLLATE "C",
    token bigint,
    note  text,
    PRIMARY KEY (name, token)
);
-- An administrator may have given the view "leases" another owner, who also needs to read the notes.
GRANT SELECT ON dist_lock_note TO PUBLIC;
COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note(). The view "leases" shows those of current tenures.';
COMMENT ON COLUMN dist_lock_note.name IS 'Name of the lease.';
COMMENT ON COLUMN dist_lock_note.token IS 'Token of the tenure that the note belongs to.';
COMMENT ON COLUMN dist_lock_note.note IS 'The note, or NULL if it was removed.';
SELECT pg_catalog.pg_extension_config_dump('dist_lock_note'::pg_catalog.regclass, '');

CREATE FUNCTION lease_set_note(name text, owner text, note text, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_set_note'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;

COMMENT ON FUNCTION lease_set_note(text, text, text, bigint) IS
'Sets the note of the lease "name", a text of at most 1000 bytes, which all roles can read in the view "leases" until the tenure ends. NULL removes the note. Returns false if "owner" does not hold the lease.';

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

COMMENT ON COLUMN leases.note IS 'Note of the holder, from lease_set_note().';

-- Rewords comments of version 1.0 in the terms of doc/reference.md.
COMMENT ON TABLE dist_lock IS 'One row for each lease. Read it through the functions and views of the extension "lease". Rows that were inserted or changed manually are valid, too.';
COMMENT ON COLUMN dist_lock.expiry IS 'Expiry of the tenure or, if there is no owner, end of the cooling time. NULL: the lease is available.';
COMMENT ON COLUMN dist_lock.granted_to IS 'Role that the last tenure was granted to. NULL in a manually inserted row: the tenure is not restricted to a role.';
COMMENT ON COLUMN dist_lock.session_pid IS 'Process ID of the session that the tenure is attached to, if any.';
COMMENT ON COLUMN dist_lock.session_start IS 'Start time of the session in session_pid. PostgreSQL reuses process IDs, so both columns identify the session.';
COMMENT ON COLUMN dist_lock.takeovers IS 'Number of grants that followed an expired tenure, whose holder died or was too slow.';
COMMENT ON COLUMN dist_lock.last_owner IS 'Owner of the last tenure whose end was recorded.';
COMMENT ON COLUMN dist_lock.last_end IS 'How the tenure of last_owner ended: released, expired or broken.';

COMMENT ON FUNCTION lease_try(text, text, interval) IS
'Takes the lease "name" for "owner" until "ttl" from now, if the lease is available. If the owner already holds the lease, sets the expiry to "ttl" from now and keeps the token. Never waits for another owner. Returns true if the lease was granted or extended.';
COMMENT ON FUNCTION lease_try_any(text[], text, interval) IS
'Takes the first available of several interchangeable leases. If "owner" already holds one of them, sets its expiry to "ttl" from now instead. Returns the name of the lease, or NULL if none is available.';
COMMENT ON FUNCTION lease_renew(text, text, interval, bigint) IS
'Sets the expiry of the tenure that "owner" holds to "ttl" from now. If "token" is given, the tenure must have this token. Returns false if the owner does not hold the lease. An expired tenure is lost, even if no other owner took the lease.';
COMMENT ON FUNCTION lease_release(text, text, interval, bigint) IS
'Ends the tenure that "owner" holds. If "token" is given, the tenure must have this token. With "keep", the lease is cooling until that long after the grant. Returns false, and a WARNING with the reason, if the owner does not hold the lease.';
COMMENT ON FUNCTION lease_fence(text, bigint) IS
'Raises SQLSTATE LEASE unless "token" is the current token of the lease "name". Then prevents each new grant, release and break of the lease until this transaction ends. Call it first in the transaction that writes.';
COMMENT ON FUNCTION lease_fenced() IS
'Trigger function with the name of a lease as its argument. Only a transaction that has passed lease_fence() for this lease can write the table.';
COMMENT ON PROCEDURE lease_watch(text, bigint, interval, bigint) IS
'Waits until the current token of the lease "name" differs from "known", for at most "wait" (NULL: without a limit). Returns the current token, or "known" if the time is up. A token of NULL means that the lease has no holder.';
COMMENT ON FUNCTION lease_attach(text, text) IS
'Attaches the tenure that "owner" holds to this session. The keeper renews the lease with its last ttl, and releases it when the session ends. Returns false if the owner does not hold the lease.';
COMMENT ON FUNCTION lease_detach(text, text) IS
'Undoes lease_attach(). The tenure ends at its expiry unless the holder renews it. Returns false if the tenure is not attached to this session.';
COMMENT ON FUNCTION lease_break(text) IS
'Ends the current tenure of any owner of the lease "name", or its cooling time. Waits for transactions that have passed its fence. Returns false if the lease is neither held nor cooling.';
COMMENT ON FUNCTION lease_purge(interval) IS
'Deletes the rows of leases that have had no holder for at least "idle". Skips leases that another session uses. Returns the number of deleted rows.';

COMMENT ON VIEW lease_waiters IS 'Sessions that wait for a lease, or use one in an open transaction.';
COMMENT ON COLUMN lease_waiters.kind IS 'What the session does. acquire: waits in the queue. watch: waits for a change. fence: has passed the fence, or waits for it. busy: has an uncommitted grant, renewal, release or break.';
COMMENT ON COLUMN lease_waiters.since IS 'Start of the wait or, if the session does not wait, of its transaction. Only the session''s role and pg_read_all_stats see the start of a transaction.';

COMMENT ON COLUMN leases.owner IS 'Owner of the tenure. NULL unless the caller has the privileges of the holder''s role or of pg_read_all_stats.';
COMMENT ON COLUMN leases.state IS 'held, expired (no grant has followed the expiry), cooling (released with "keep", and not yet available) or free.';
COMMENT ON COLUMN leases.renewed_at IS 'Time of the last grant or renewal.';
COMMENT ON COLUMN leases.remaining IS 'Time until the expiry, or 0 after the expiry. NULL if the expiry was manually set to infinity.';
COMMENT ON COLUMN leases.session_pid IS 'Process ID of the session that the tenure is attached to, if any.';
COMMENT ON COLUMN leases.takeovers IS 'Number of grants that followed an expired tenure.';
COMMENT ON COLUMN leases.min_margin IS 'The least time that was left at a renewal of the last tenure. Use it to choose the ttl.';
COMMENT ON COLUMN leases.last_end IS 'How the tenure of last_owner ended: released, expired or broken.';
