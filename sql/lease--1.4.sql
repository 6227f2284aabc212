-- The whole schema of lease 1.4: tables, functions, views, runs and rights. The other scripts update older versions.
-- Invariant: the script adopts no existing object, and calls no function or operator that another role has created.
\echo Use "CREATE EXTENSION lease" to load this file. \quit

-- With both forms in one database, clients could take the same lease in two tables.
DO LANGUAGE plpgsql 'BEGIN IF pg_catalog.to_regclass(''lease_internal.gate'') IS NOT NULL THEN
    RAISE duplicate_object USING MESSAGE = ''the database already has the functions of lease-hosted.sql'',
        HINT = ''To replace them and keep the leases, run move-to-extension.sql.''; END IF; END';

--
-- Tables and sequences
--

CREATE TABLE dist_lock (
    name          text COLLATE "C" NOT NULL
                  CHECK (pg_catalog.octet_length(name) OPERATOR(pg_catalog.>=) 1
                     AND pg_catalog.octet_length(name) OPERATOR(pg_catalog.<=) 255),
    owner         text COLLATE "C"
                  CHECK (pg_catalog.octet_length(owner) OPERATOR(pg_catalog.>=) 1
                     AND pg_catalog.octet_length(owner) OPERATOR(pg_catalog.<=) 255),
    expiry        timestamptz,
    token         bigint NOT NULL,
    granted_to    text COLLATE "C",
    acquired_at   timestamptz,
    renewed_at    timestamptz,
    ttl           interval,
    session_pid   integer,
    session_start timestamptz,
    grants        bigint NOT NULL DEFAULT 0,
    takeovers     bigint NOT NULL DEFAULT 0,
    min_margin    interval,
    last_owner    text COLLATE "C",
    last_end      text COLLATE "C",
    PRIMARY KEY (name)
)
USING heap
WITH (
    -- Each page has room for a second version of all its rows, so that their renewal in one transaction stays HOT.
    fillfactor = 40,
    -- Dead rows come with calls, not with the size of the table.
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 5000,
    -- To truncate the table, VACUUM would block all calls.
    vacuum_truncate = off
);
-- The keeper finds attached leases through this index. Other leases have no entry, so their renewals stay HOT.
CREATE INDEX dist_lock_session ON dist_lock (session_pid) WHERE session_pid IS NOT NULL;
COMMENT ON TABLE dist_lock IS 'One row for each lease. Read it through the functions and views of the extension "lease". Rows that were inserted or changed manually are valid, too.';
COMMENT ON COLUMN dist_lock.name IS 'Name of the lease, 1 to 255 bytes, compared byte by byte.';
COMMENT ON COLUMN dist_lock.owner IS 'Owner of the tenure that runs or ran last; NULL once it was released or broken.';
COMMENT ON COLUMN dist_lock.expiry IS 'Expiry of the tenure or, if there is no owner, end of the cooling time. NULL: the lease is available.';
COMMENT ON COLUMN dist_lock.token IS 'Fencing token of the last tenure; rises with each tenure.';
COMMENT ON COLUMN dist_lock.granted_to IS 'Role that the last tenure was granted to. NULL in a manually inserted row: the tenure is not restricted to a role.';
COMMENT ON COLUMN dist_lock.acquired_at IS 'When the last tenure began.';
COMMENT ON COLUMN dist_lock.renewed_at IS 'When the last tenure was last renewed; at first, when it began.';
COMMENT ON COLUMN dist_lock.ttl IS 'Time to live that the last grant or renewal asked for.';
COMMENT ON COLUMN dist_lock.session_pid IS 'Process ID of the session that the tenure is attached to, if any.';
COMMENT ON COLUMN dist_lock.session_start IS 'Start time of the session in session_pid. PostgreSQL reuses process IDs, so both columns identify the session.';
COMMENT ON COLUMN dist_lock.grants IS 'How many tenures of this lease were granted.';
COMMENT ON COLUMN dist_lock.takeovers IS 'Number of grants that followed an expired tenure, whose holder died or was too slow.';
COMMENT ON COLUMN dist_lock.min_margin IS 'The least time that was left at a renewal of the last tenure; NULL before its first.';
COMMENT ON COLUMN dist_lock.last_owner IS 'Owner of the last tenure whose end was recorded.';
COMMENT ON COLUMN dist_lock.last_end IS 'How the tenure of last_owner ended: released, expired or broken.';

-- A note has the token of its tenure, so that it ends with the tenure. It is not in dist_lock, where it would
-- make each renewal write a larger row, and an uncommitted note would delay renewals.
CREATE TABLE dist_lock_note (
    name  text COLLATE "C",
    token bigint,
    note  text,
    PRIMARY KEY (name, token)
);
COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note(). The view "leases" shows those of current tenures.';
COMMENT ON COLUMN dist_lock_note.name IS 'Name of the lease.';
COMMENT ON COLUMN dist_lock_note.token IS 'Token of the tenure that the note belongs to.';
COMMENT ON COLUMN dist_lock_note.note IS 'The note, or NULL if it was removed.';

SELECT pg_catalog.pg_extension_config_dump('dist_lock'::pg_catalog.regclass, '');
SELECT pg_catalog.pg_extension_config_dump('dist_lock_note'::pg_catalog.regclass, '');

-- The sequence starts at the clock, in microseconds since 1970. So tokens also rise after DROP EXTENSION, and after a
-- restore into a new database. It is not dumped, because a restore would set it back.
CREATE SEQUENCE dist_lock_token AS bigint CACHE 1;
COMMENT ON SEQUENCE dist_lock_token IS 'The fencing tokens of all leases. Never set it back.';
SELECT pg_catalog.setval('dist_lock_token'::pg_catalog.regclass,
    (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp())
        OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8);

-- The registers of the recovery period: see doc/internals/recovery.md.
CREATE SEQUENCE dist_lock_grace AS bigint;
COMMENT ON SEQUENCE dist_lock_grace IS
'The length of the next recovery period in microseconds: the longest lease.recovery_grace that was in use. Reset it with ALTER SEQUENCE .. RESTART.';

CREATE UNLOGGED SEQUENCE dist_lock_recovery AS bigint MINVALUE -9223372036854775807 START WITH 0;
COMMENT ON SEQUENCE dist_lock_recovery IS
'Tells the server that it has recovered, because a recovery resets unlogged sequences. Otherwise a time in microseconds since 2000. Positive: when a session checked this. Negative: the end of the recovery period.';
SELECT pg_catalog.setval('dist_lock_recovery'::pg_catalog.regclass,
    ((pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.-) 946684800.0::pg_catalog.float8)
        OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8);

--
-- The three calls
--

-- The cost is high, so that the planner calls these functions only for rows that have passed all cheaper filters.

CREATE FUNCTION lease_try(name text, owner text, ttl interval)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_try'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try(text, text, interval) IS
'Takes the lease "name" for "owner" until "ttl" from now, if the lease is available. If the owner already holds the lease, sets the expiry to "ttl" from now and keeps the token. Never waits for another owner. Returns true if the lease was granted or extended.';

CREATE FUNCTION lease_renew(name text, owner text, ttl interval, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_renew'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew(text, text, interval, bigint) IS
'Sets the expiry of the tenure that "owner" holds to "ttl" from now. If "token" is given, the tenure must have this token. Returns false if the owner does not hold the lease. An expired tenure is lost, even if no other owner took the lease.';

CREATE FUNCTION lease_release(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release(text, text, interval, bigint) IS
'Ends the tenure that "owner" holds. If "token" is given, the tenure must have this token. With "keep", the lease is cooling until that long after the grant. Returns false, and a WARNING with the reason, if the owner does not hold the lease.';

--
-- Fences
--

CREATE FUNCTION lease_token(name text, owner text)
RETURNS bigint
AS 'MODULE_PATHNAME', 'lease_token'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_token(text, text) IS
'The fencing token of the lease "name" if "owner" holds it at this moment, else NULL.';

CREATE FUNCTION lease_fence(name text, token bigint)
RETURNS void
AS 'MODULE_PATHNAME', 'lease_fence'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_fence(text, bigint) IS
'Raises SQLSTATE LEASE unless "token" is the current token of the lease "name". Then prevents each new grant, release and break of the lease until this transaction ends. Call it first in the transaction that writes.';

CREATE FUNCTION lease_fenced()
RETURNS trigger
AS 'MODULE_PATHNAME', 'lease_fenced'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_fenced() IS
'Trigger function with the name of a lease as its argument. Only a transaction that has passed lease_fence() for this lease can write the table.';

--
-- Waiting
--

CREATE PROCEDURE lease_acquire(name text, owner text, ttl interval, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) IS
'Waits for the lease "name", for at most "wait" (NULL: without a limit), and grants it to "owner" until "ttl" after the grant. Waiting sessions get the lease in the order of their calls. Returns the token, or NULL if the time is up. If the owner already holds the lease, the call extends the tenure and returns its token at once. If the input value of "token" is -1, the call only starts a new tenure, and waits for the end of the owner''s current one. Other input values of "token" have no effect.';

CREATE PROCEDURE lease_acquire_all(names text[], owner text, ttl interval, wait interval DEFAULT NULL, INOUT tokens bigint[] DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire_all'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire_all(text[], text, interval, interval, bigint[]) IS
'Waits until all of these leases are available together, for at most "wait" (NULL: without a limit), and grants them to "owner" until "ttl" after the grant. Holds none of them before. Returns their tokens in the order of the names, or NULL if the time is up.';

CREATE PROCEDURE lease_watch(name text, known bigint, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_watch'
LANGUAGE C;
COMMENT ON PROCEDURE lease_watch(text, bigint, interval, bigint) IS
'Waits until the current token of the lease "name" differs from "known", for at most "wait" (NULL: without a limit). Returns the current token, or "known" if the time is up. A token of NULL means that the lease has no holder.';

--
-- Other calls of a holder
--

CREATE FUNCTION lease_attach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_attach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_attach(text, text) IS
'Attaches the tenure that "owner" holds to this session. The keeper renews the lease with its last ttl, and releases it when the session ends. Returns false if the owner does not hold the lease.';

CREATE FUNCTION lease_detach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_detach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_detach(text, text) IS
'Undoes lease_attach(). The tenure ends at its expiry unless the holder renews it. Returns false if the tenure is not attached to this session.';

CREATE FUNCTION lease_set_note(name text, owner text, note text, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_set_note'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_set_note(text, text, text, bigint) IS
'Sets the note of the lease "name", a text of at most 1000 bytes, which all roles can read in the view "leases" until the tenure ends. NULL removes the note. Returns false if "owner" does not hold the lease.';

CREATE FUNCTION lease_hand_over(name text, owner text, successor text DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_hand_over'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_hand_over(text, text, text, bigint) IS
'Gives the lease "name" to the owner "successor", with a new token. Without "successor", gives the lease to the first session that waits for it. Returns false, with a WARNING, if "owner" does not hold the lease, or if no session can accept it.';

CREATE FUNCTION lease_release_nowait(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000 SET lock_timeout TO '10ms';
COMMENT ON FUNCTION lease_release_nowait(text, text, interval, bigint) IS
'Does the same as lease_release(), but raises SQLSTATE 55P03 after 10 ms at a lock, such as that of a fence.';

CREATE FUNCTION lease_reopen(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_reopen'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_reopen(text) IS
'Ends the cooling time of the lease "name", so that the next try gets the lease. Allowed for roles that have the privileges of the role that held the lease last. Never ends a tenure. Returns false if the lease is not cooling.';

--
-- Several leases in one call
--

CREATE FUNCTION lease_try_any(names text[], owner text, ttl interval)
RETURNS text
AS 'MODULE_PATHNAME', 'lease_try_any'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_any(text[], text, interval) IS
'Takes the first available of several interchangeable leases. If "owner" already holds one of them, sets its expiry to "ttl" from now instead. Returns the name of the lease, or NULL if none is available.';

CREATE FUNCTION lease_try_all(names text[], owner text, ttl interval)
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_all(text[], text, interval) IS
'Takes all of these leases until "ttl" from now, or none. Leases that the owner already holds are extended. Returns their tokens in the order of the names, or NULL if one of the leases is not available.';

CREATE FUNCTION lease_renew_all(names text[], owner text, ttl interval)
RETURNS text[]
AS 'MODULE_PATHNAME', 'lease_renew_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew_all(text[], text, interval) IS
'Renews all of these leases that "owner" holds, in one transaction. Returns the names renewed, in the order given, each once.';

CREATE FUNCTION lease_release_all(owner text)
RETURNS text[]
AS 'MODULE_PATHNAME', 'lease_release_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release_all(text) IS
'Releases all leases that "owner" holds, and returns their names. Leaves out leases that lease_release() would not release for the calling role.';

CREATE FUNCTION lease_try_each(names text[], owners text[], ttls interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_each(text[], text[], interval[]) IS
'Tries several leases, each with its own owner and ttl, and never waits for a gate or a row. Returns an answer for each lease. A token: the owner holds the lease. 0: lease_try() would return false. NULL: unchanged, call lease_try().';

CREATE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
AS 'MODULE_PATHNAME', 'lease_renew_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Renews several leases, each with its own owner, ttl and token, and never waits for a row. Returns an answer for each lease. True: renewed. False: the owner does not hold the lease. NULL: unchanged, because the row is locked or the ttl was refused.';

CREATE FUNCTION lease_release_each(names text[], owners text[], keeps interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_release_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release_each(text[], text[], interval[]) IS
'Releases several leases, each with its own owner and keep, and never waits for a gate or a row. Returns an answer for each lease. 1: released. 0: the owner does not hold the lease. NULL: unchanged, call lease_release().';

--
-- Administration
--

CREATE FUNCTION lease_break(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_break'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_break(text) IS
'Ends the current tenure of any owner of the lease "name", or its cooling time. Waits for transactions that have passed its fence. Returns false if the lease is neither held nor cooling.';

CREATE FUNCTION lease_purge(idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'lease_purge'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_purge(interval) IS
'Deletes the rows of leases that have had no holder for at least "idle". Skips leases that another session uses. Returns the number of deleted rows.';

CREATE PROCEDURE lease_purge_batches(idle interval, INOUT deleted bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_purge_batches'
LANGUAGE C;
COMMENT ON PROCEDURE lease_purge_batches(interval, bigint) IS
'Deletes the rows of leases that have had no holder for at least "idle", as lease_purge does, but commits after each batch of some hundred rows. Returns the number of deleted rows.';

CREATE FUNCTION dist_lock_purge_leases(names text[], idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'dist_lock_purge_leases'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION dist_lock_purge_leases(text[], interval) IS
'Internal. Purges those of the given leases that are idle. Needs the right to call lease_purge_batches().';

--
-- Views
--

CREATE FUNCTION lease_activity(OUT name text, OUT pid integer, OUT kind text, OUT waits_since timestamptz)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'lease_activity'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_activity() IS
'The rows of the view "lease_waiters", without positions.';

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
COMMENT ON VIEW lease_waiters IS 'Sessions that wait for a lease, or use one in an open transaction.';
COMMENT ON COLUMN lease_waiters.name IS 'Name of the lease; NULL if it has no row yet.';
COMMENT ON COLUMN lease_waiters.pid IS 'Process ID of the session; NULL for a prepared transaction.';
COMMENT ON COLUMN lease_waiters.kind IS 'What the session does. acquire: waits in the queue. watch: waits for a change. fence: has passed the fence, or waits for it. busy: has an uncommitted grant, renewal, release or break.';
COMMENT ON COLUMN lease_waiters.position IS 'Place in the queue, from 1; NULL for all but acquire.';
COMMENT ON COLUMN lease_waiters.since IS 'Start of the wait or, if the session does not wait, of its transaction. Only the session''s role and pg_read_all_stats see the start of a transaction.';

-- The view counts the waiters in pg_locks, because lease_waiters reads the whole table.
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
       END AS waiters,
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
     LEFT JOIN dist_lock_note AS n
            ON n.name OPERATOR(pg_catalog.=) d.name AND n.token OPERATOR(pg_catalog.=) d.token;
COMMENT ON VIEW leases IS 'The leases, as they are at this moment.';
COMMENT ON COLUMN leases.name IS 'Name of the lease.';
COMMENT ON COLUMN leases.owner IS 'Owner of the tenure. NULL unless the caller has the privileges of the holder''s role or of pg_read_all_stats.';
COMMENT ON COLUMN leases.state IS 'held, expired (no grant has followed the expiry), cooling (released with "keep", and not yet available) or free.';
COMMENT ON COLUMN leases.token IS 'Fencing token of the last tenure.';
COMMENT ON COLUMN leases.role IS 'Role that the last tenure was granted to.';
COMMENT ON COLUMN leases.acquired_at IS 'When the last tenure began.';
COMMENT ON COLUMN leases.renewed_at IS 'Time of the last grant or renewal.';
COMMENT ON COLUMN leases.expiry IS 'When the tenure or the cooling time ends, or ended.';
COMMENT ON COLUMN leases.remaining IS 'Time until the expiry, or 0 after the expiry. NULL if the expiry was manually set to infinity.';
COMMENT ON COLUMN leases.session_pid IS 'Process ID of the session that the tenure is attached to, if any.';
COMMENT ON COLUMN leases.waiters IS 'How many sessions wait their turn.';
COMMENT ON COLUMN leases.grants IS 'How many tenures were granted.';
COMMENT ON COLUMN leases.takeovers IS 'Number of grants that followed an expired tenure.';
COMMENT ON COLUMN leases.min_margin IS 'The least time that was left at a renewal of the last tenure. Use it to choose the ttl.';
COMMENT ON COLUMN leases.last_owner IS 'Owner of the last tenure that ended; masked like the owner.';
COMMENT ON COLUMN leases.last_end IS 'How the tenure of last_owner ended: released, expired or broken.';
COMMENT ON COLUMN leases.note IS 'Note of the holder, from lease_set_note().';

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
COMMENT ON VIEW lease_recovery IS 'One row while the server grants no leases because it has just recovered. Otherwise no row.';
COMMENT ON COLUMN lease_recovery.ends_at IS 'Time from which the server grants leases again.';
COMMENT ON COLUMN lease_recovery.remaining IS 'Time until ends_at.';

--
-- Runs
--

-- Begin of the copy of sql/runs, which sql/runs/embed renews.

-- The table of runs.
-- Invariant: a tenure has at most one unfinished run.

CREATE TABLE dist_lock_run (
    name         text COLLATE "C",
    key          text COLLATE "C",
    attempt      integer,
    token        bigint NOT NULL,
    owner        text COLLATE "C" NOT NULL,
    role         name NOT NULL DEFAULT current_user,
    started_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    finished_at  timestamptz,
    succeeded    boolean,
    detail       text,
    period       interval,
    period_start timestamptz,
    period_end   timestamptz,
    PRIMARY KEY (name, key, attempt)
);
CREATE UNIQUE INDEX dist_lock_run_unfinished ON dist_lock_run (name, token) WHERE succeeded IS NULL;
-- With these, lists and metrics read only recent runs, and a purge reads only old runs.
CREATE INDEX dist_lock_run_started ON dist_lock_run (started_at);
-- Only a query with a condition on started_at can use this one. The planner could otherwise search it for a key.
-- To find the last run of a name, a query says "name = ANY (ARRAY[..]) .. ORDER BY name DESC, started_at DESC". Only this
-- index has that order. With "name = ..", the planner may walk the other index, through the runs of all names.
CREATE INDEX dist_lock_run_name_started ON dist_lock_run (name, started_at) WHERE started_at IS NOT NULL;
COMMENT ON TABLE dist_lock_run IS 'One row for each attempt at a key. Read it through the view "lease_runs".';

-- The views through which roles read and change the runs. The functions have the rights of their caller.
-- Invariant: no role has both INSERT and UPDATE on one view, because ON CONFLICT DO UPDATE reaches rows that a view hides.

CREATE FUNCTION dist_lock_require(condition boolean, code text, message text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF condition THEN
        RETURN true;
    END IF;
    RAISE USING ERRCODE = code, MESSAGE = message;
END $$;
COMMENT ON FUNCTION dist_lock_require(boolean, text, text) IS 'Internal. Raises an error in a view.';

-- No column reads the clock, so that the planner can use the table's indexes, and omit the join where `state` is not read.
-- The view needs the right to read "leases", because the dump of an older version closes only that view.
-- In older versions, a role could store any time, any length of detail, and a period whose double overflows.
CREATE VIEW lease_runs AS
SELECT r.name, r.key, r.attempt, r.token,
       CASE WHEN caller.may_see THEN r.owner END AS owner,
       r.started_at,
       CASE WHEN isfinite(r.finished_at) THEN r.finished_at END AS finished_at,
       CASE WHEN caller.may_see THEN left(r.detail, 1000) END AS detail,
       CASE WHEN r.succeeded THEN 'succeeded'
            WHEN NOT r.succeeded THEN 'failed'
            WHEN d.name IS NOT NULL THEN 'running'
            ELSE 'lost'
       END AS state,
       r.succeeded, r.role,
       CASE WHEN date_trunc('month', r.period) >= '0' AND r.period <= '100 years'
             AND date_trunc('day', r.period) BETWEEN date_trunc('month', r.period) AND r.period THEN r.period END AS period,
       r.period_start, r.period_end
  FROM (SELECT * FROM dist_lock_run
         WHERE dist_lock_require(pg_catalog.has_table_privilege('leases'::regclass, 'SELECT'),
                                 '42501'::text, 'permission denied for view leases'::text)) AS r
       LEFT JOIN ONLY dist_lock AS d
              ON (d.name, d.token, d.owner) = (r.name, r.token, r.owner) AND d.expiry > clock_timestamp(),
       LATERAL (SELECT pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')
                       OR pg_catalog.pg_has_role(to_regrole(quote_ident(r.role::text)), 'USAGE')) AS caller (may_see);
COMMENT ON VIEW lease_runs IS 'One row for each attempt at a key, with its outcome.';

-- UPDATE or DELETE on a view allows LOCK TABLE, which follows the view into its tables with the rights of the view's
-- owner. In this view it goes on with the caller's rights, and fails, because roles may only read pg_cursors. So each view
-- that roles change names this one before dist_lock. The planner drops it behind "true OR", so that a query needs no right on it.
CREATE VIEW dist_lock_guard WITH (security_invoker) AS SELECT FROM pg_catalog.pg_cursors WHERE false;
COMMENT ON VIEW dist_lock_guard IS 'Internal. Has no rows, and keeps roles from locking dist_lock through the views of the runs.';

-- Shows the runs of the caller's tenures, and accepts only values that the functions write. These are no constraints
-- of the table, because each row of version 1.2 must restore.
CREATE VIEW dist_lock_held_run WITH (security_barrier) AS
SELECT name, key, attempt, token, owner, finished_at, succeeded, detail, period, period_start, period_end
  FROM dist_lock_run AS r
 WHERE (true OR EXISTS (TABLE dist_lock_guard))
   AND (SELECT bool_or(d.granted_to IS NULL
                       OR pg_catalog.pg_has_role(current_user, to_regrole(quote_ident(d.granted_to)), 'USAGE')
                       OR lease_token(d.name, d.owner) = d.token) -- knows the holder after its role was renamed
          FROM ONLY dist_lock AS d WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner))
   AND octet_length(key) BETWEEN 1 AND 255 AND attempt > 0
   AND (succeeded IS NULL) = (finished_at IS NULL)
   AND (finished_at BETWEEN LEAST(started_at, clock_timestamp() - interval '1 min') AND clock_timestamp() + interval '1 min'
        AND length(detail) <= 1000
        AND period BETWEEN '1 s' AND '100 years'
        -- Huge months, days and hours of different signs can add up to a short period.
        AND date_trunc('month', period) >= '0' AND date_trunc('day', period) BETWEEN date_trunc('month', period) AND period
        AND isfinite(period_start) AND isfinite(period_end)) IS NOT FALSE
  WITH CHECK OPTION;
COMMENT ON VIEW dist_lock_held_run IS 'Internal. The runs that the caller may finish, by UPDATE.';

CREATE VIEW dist_lock_new_run AS
SELECT name, key, attempt, token, owner, period, period_start, period_end FROM dist_lock_held_run;
COMMENT ON VIEW dist_lock_new_run IS 'Internal. The runs that the caller may start, by INSERT.';

CREATE VIEW dist_lock_own_run WITH (security_barrier) AS
SELECT name, key FROM dist_lock_run AS r
 WHERE (true OR EXISTS (TABLE dist_lock_guard))
   AND (pg_catalog.pg_has_role(to_regrole(quote_ident(role::text)), 'USAGE')
        OR pg_catalog.has_table_privilege(tableoid, 'DELETE'))
   AND (succeeded IS NOT NULL
        OR (SELECT max(d.expiry) FROM ONLY dist_lock AS d
             WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner)) > clock_timestamp() IS NOT TRUE);
COMMENT ON VIEW dist_lock_own_run IS 'Internal. The runs that the caller may delete: its own, unless they are running.';

-- Describes the columns of the table and the views of runs.
-- Invariant: columns of the same name have the same comment.

DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT pg_catalog.format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, meaning)
          FROM (VALUES ('name', 'Name of the lease.'),
                       ('key', 'The piece of work, for example the beginning of a period.'),
                       ('attempt', 'Number of the run for this key, from 1.'),
                       ('token', 'Token of the tenure in which the run started.'),
                       ('owner', 'Owner of that tenure.'),
                       ('role', 'Role that started the run.'),
                       ('started_at', 'Time of the start.'),
                       ('finished_at', 'Time of lease_run_finish(), or NULL.'),
                       ('succeeded', 'Outcome, or NULL if the run was not finished.'),
                       ('detail', 'Text from lease_run_finish().'),
                       ('state', 'running, succeeded, failed, or lost if the tenure ended first.'),
                       ('period', 'Length of the period, or NULL if the run was started without one.'),
                       ('period_start', 'Beginning of the period.'),
                       ('period_end', 'End of the period. A purge keeps the run until then.')) AS c (name, meaning)
               JOIN pg_attribute ON attname = name::name
         WHERE attrelid = ANY ('{dist_lock_run, lease_runs, dist_lock_held_run, dist_lock_new_run, dist_lock_own_run}'
                               ::regclass[]::oid[])
    LOOP
        EXECUTE command;
    END LOOP;
END $$;

-- The key of a period.
-- Invariant: the key depends on no setting of the session, and never returns to an earlier period.

CREATE FUNCTION lease_period(
    every interval, zone text DEFAULT NULL, start interval DEFAULT '0', at timestamptz DEFAULT clock_timestamp())
RETURNS text
LANGUAGE plpgsql STABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    origin CONSTANT timestamp := timestamp '2001-01-01'; -- a Monday
    months numeric := extract(year FROM every) * 12 + extract(month FROM every);
    start_months numeric := extract(year FROM start) * 12 + extract(month FROM start);
    start_time interval;
    wall timestamp;
BEGIN
    IF every IS NULL OR start IS NULL OR at IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'period, start and time must not be null';
    ELSIF NOT (isfinite(start) AND isfinite(at)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'start and time must be finite';
    ELSIF every NOT BETWEEN '1 s' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'period must be between one second and 100 years';
    ELSIF every <> date_trunc(CASE months WHEN 0 THEN 'second' ELSE 'month' END, every) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'period must be a whole number of either seconds or months';
    END IF;
    start_time := start - date_trunc('month', start);
    IF start >= every OR start_time < '0' OR start_months NOT BETWEEN 0 AND months
       OR (months > 0 AND start_time >= '28 days') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'start must be within each period',
            HINT = 'Give the time after the usual beginning, for example 3 hours for a day that begins at three.';
    ELSIF zone IS NULL AND every > '1 h' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a period of more than one hour needs a time zone',
            HINT = 'Name the zone in which the job is scheduled, for example Europe/Berlin or UTC.';
    -- PostgreSQL would take CET as a zone without summer time, and UTC+2 as a zone west of Greenwich.
    ELSIF zone COLLATE "C" !~* '^(UTC|GMT|Z|Etc/GMT([-+]([0-9]|1[0-2])|-1[34])|[a-z]+(/[a-z_-]+)+)$' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('time zone "%s" not recognized', zone),
            HINT = 'Use UTC or a name such as Europe/Berlin, not an abbreviation or an offset.';
    END IF;

    at := at + least(every / 4, '30 s'); -- for machines whose clock is ahead
    wall := at AT TIME ZONE zone;        -- also refuses an unknown zone
    IF every <= '1 h' THEN
        wall := at AT TIME ZONE 'UTC';
    ELSIF wall - ((at - interval '3 h') AT TIME ZONE zone) < '3 h' THEN -- the clocks were just set back
        wall := (SELECT max(t AT TIME ZONE zone) FROM generate_series(at - interval '3 h', at, '1 min') AS t);
    END IF;

    IF months = 0 THEN
        wall := date_bin(every, wall, origin + start);
    ELSE
        wall := wall - start_time;
        wall := origin + start + every * floor(
            ((extract(year FROM wall) - extract(year FROM origin)) * 12 + extract(month FROM wall) - 1 - start_months) / months);
    END IF;
    RETURN to_char(wall, 'YYYY-MM-DD"T"HH24:MI:SS');
END $$;

COMMENT ON FUNCTION lease_period(interval, text, interval, timestamptz) IS
'Returns the beginning of the period that contains "at", as the key of a run. Periods up to an hour count in UTC, and longer ones by the wall clock of "zone". "start" moves the beginning.';

-- Tells whether a key is due.
-- Invariant: it only reads.
--
-- A schema can be renamed, so no body of a function names it. Each function that users call puts the schema's current
-- name into its own search_path. Other roles may create objects in that schema. So each call of a function or operator
-- has exactly the types of the one that it means, or names pg_catalog. test/sql/runs_search_path.sql checks this.

-- Tells whether a role shares the caller's jobs: it is the caller's group or member, or both have a common group.
-- Predefined roles relate no roles. A superuser is a member of all roles, which does not relate it to them.
CREATE FUNCTION dist_lock_is_related(role name) RETURNS boolean
LANGUAGE plpgsql COST 10000 AS $$
BEGIN
    PERFORM FROM pg_roles AS caller, pg_roles AS other, pg_roles AS common
      WHERE caller.rolname = current_user AND other.rolname = role AND NOT pg_catalog.starts_with(common.rolname, 'pg_')
        AND pg_catalog.pg_has_role(other.oid, common.oid, 'MEMBER')
        AND (common.oid = caller.oid OR (pg_catalog.pg_has_role(caller.oid, common.oid, 'MEMBER') AND NOT caller.rolsuper));
    RETURN FOUND;
END $$;
COMMENT ON FUNCTION dist_lock_is_related(name) IS 'Internal. Tells whether the runs of a role need no warning.';

-- Errors: 22023 if no period begins at the key.
CREATE FUNCTION dist_lock_period_of(key text, every interval, zone text, start interval,
                                               OUT period_start timestamptz, OUT period_end timestamptz)
LANGUAGE plpgsql COST 10000 AS $$
BEGIN
    IF key <> lease_period(every, 'UTC'::text, start, key::timestamp AT TIME ZONE 'UTC') THEN
        RAISE invalid_parameter_value USING MESSAGE = pg_catalog.format('key "%s" is not the beginning of a period', key),
            HINT = pg_catalog.format('The key of the current period is "%s".', lease_period(every, zone, start, clock_timestamp()));
    END IF;
    IF every <= '1 h' THEN
        zone := 'UTC';
    END IF;
    -- If the clocks are set back, a period begins at the first of two equal times. AT TIME ZONE returns the second.
    SELECT min(instant), max(instant) INTO period_start, period_end
      FROM (VALUES (key::timestamp), (key::timestamp + every)) AS bound (wall),
           LATERAL (SELECT (wall - interval '3 h') AT TIME ZONE zone + interval '3 h') AS e (earlier),
           LATERAL (SELECT CASE WHEN earlier AT TIME ZONE zone = wall THEN earlier ELSE wall AT TIME ZONE zone END)
               AS i (instant);
END $$;
COMMENT ON FUNCTION dist_lock_period_of(text, interval, text, interval) IS
'Internal. Returns the beginning and the end of the period of a key.';

CREATE FUNCTION dist_lock_overdue(name text, every interval) RETURNS text
LANGUAGE plpgsql COST 10000 AS $$
#variable_conflict use_variable
DECLARE
    run record;
BEGIN
    SELECT r.key, r.state, clock_timestamp() - r.started_at AS duration, COALESCE(r.period, every) AS period INTO run
      FROM lease_runs AS r WHERE r.name = name COLLATE "C" AND r.succeeded IS NULL ORDER BY r.token DESC LIMIT 1;
    IF run.state = 'running' AND run.duration >= GREATEST(run.period + run.period, interval '1 h') THEN
        RETURN pg_catalog.format('the run of key "%s" of lease "%s" has lasted for %s, which is two periods or more',
                                 run.key, name, date_trunc('second', run.duration));
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION dist_lock_overdue(text, interval) IS
'Internal. Returns a warning if a run of the lease has lasted for two periods and at least an hour.';

CREATE FUNCTION dist_lock_overlap(name text, key text, every interval, period_start timestamptz, period_end timestamptz)
RETURNS text
LANGUAGE plpgsql COST 10000 AS $$
#variable_conflict use_variable
BEGIN
    RETURN (SELECT pg_catalog.format('key "%s" of lease "%s" runs although key "%s" has succeeded, whose period overlaps it',
                                     key, name, r.key)
              FROM lease_runs AS r
             WHERE r.name = ANY (ARRAY[name COLLATE "C"]) AND r.started_at > period_start - every - interval '3 h'
               AND r.succeeded AND r.period = every AND r.period_start < period_end AND r.period_end > period_start
             ORDER BY r.name DESC, r.started_at DESC LIMIT 1);
END $$;
COMMENT ON FUNCTION dist_lock_overlap(text, text, interval, timestamptz, timestamptz) IS
'Internal. Returns a warning if the period of a key overlaps one that has succeeded.';

-- Returns the results of lease_run_check(), and the last attempt. `unfinished` is its token, if it has no outcome.
-- Calls of version 1.3 that wait for the update go on with this function, so its results stay as they are.
CREATE FUNCTION dist_lock_check_run(
    name text, every interval, zone text, start interval, attempts integer, INOUT key text,
    OUT due boolean, OUT succeeded boolean, OUT period_start timestamptz, OUT period_end timestamptz,
    OUT warning text, OUT overlap text, OUT attempt integer, OUT unfinished bigint)
LANGUAGE plpgsql COST 10000 AS $$
#variable_conflict use_variable
DECLARE
    current_key text;
    run record;
BEGIN
    IF every IS NOT NULL THEN
        current_key := lease_period(every, zone, start, clock_timestamp()); -- also checks the schedule
        key := COALESCE(key, current_key);
    END IF;
    IF name IS NULL OR key IS NULL OR attempts IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'name, key and attempts must not be null';
    ELSIF octet_length(name) NOT BETWEEN 1 AND 255 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'name must have 1 to 255 bytes';
    ELSIF octet_length(key) NOT BETWEEN 1 AND 255 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'key must have 1 to 255 bytes';
    ELSIF attempts < 1 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'attempts must be at least 1';
    END IF;

    SELECT r.attempt, r.token, r.succeeded, r.role, r.period, r.state INTO run FROM lease_runs AS r
     WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C" ORDER BY r.succeeded IS TRUE DESC, r.attempt DESC LIMIT 1;
    -- As intervals, a month equals 30 days.
    IF run.period <> every OR date_trunc('month', run.period) <> date_trunc('month', every) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = pg_catalog.format('key "%s" of lease "%s" was recorded with a period of %s, not %s',
                                        key, name, run.period, justify_hours(every)),
            DETAIL = 'Periods of different lengths have the same key if they begin at the same time.',
            HINT = 'Give each schedule its own lease name. If the schedule has changed, wait for the next period, '
                   'or forget this key.';
    END IF;

    succeeded := run.succeeded IS TRUE;
    attempt := COALESCE(run.attempt, 0);
    due := NOT succeeded AND (attempt < attempts OR run.state = 'running');
    unfinished := CASE WHEN due AND run.succeeded IS NULL THEN run.token END;

    IF due AND every IS NOT NULL THEN
        SELECT * INTO period_start, period_end FROM dist_lock_period_of(key, every, zone, start);
        overlap := dist_lock_overlap(name, key, every, period_start, period_end);
        warning := dist_lock_overdue(name, every);
    ELSIF NOT due AND run.role <> current_user AND NOT dist_lock_is_related(run.role) THEN
        warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because the unrelated role "%s" %s',
            key, name, run.role, CASE WHEN succeeded THEN 'recorded its success' ELSE 'used its last attempt' END);
    END IF;
    IF warning IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = warning;
    END IF;
END $$;
COMMENT ON FUNCTION dist_lock_check_run(text, interval, text, interval, integer, text) IS
'Internal. Tells whether a key is due.';

CREATE FUNCTION lease_run_check(
    name text, every interval, zone text DEFAULT NULL, start interval DEFAULT '0', attempts integer DEFAULT 1,
    INOUT key text DEFAULT NULL,
    OUT due boolean, OUT succeeded boolean, OUT period_start timestamptz, OUT warning text, OUT overlap text)
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    SELECT c.key, c.due, c.succeeded, c.period_start, c.warning, c.overlap
      INTO key, due, succeeded, period_start, warning, overlap
      FROM dist_lock_check_run(name, every, zone, start, attempts, key) AS c;
END $$;
COMMENT ON FUNCTION lease_run_check(text, interval, text, interval, integer, text) IS
'Returns the key of the current period, unless "key" is given, and whether the key is due. Without "every", "key" is any text. Fails if the key was recorded with another length of period. Only reads.';

CREATE FUNCTION lease_run_due(name text, key text, attempts integer DEFAULT 1) RETURNS boolean
COST 10000 RETURN (lease_run_check(name, NULL::interval, NULL::text, NULL::interval, attempts, key)).due;
COMMENT ON FUNCTION lease_run_due(text, text, integer) IS
'Returns false if the key has succeeded, or if all of its attempts have ended. Only reads.';

-- Starts and finishes runs.
-- Invariant: a key starts at most "attempts" times, and never after a success.

CREATE FUNCTION dist_lock_prepare_write(name text, token bigint) RETURNS void
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
BEGIN
    -- A grant or fence of the extension can succeed although a fixed snapshot does not show this tenure.
    IF current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
           FROM pg_extension WHERE extname = 'lease';
        PERFORM FROM leases AS l WHERE l.name = name COLLATE "C" AND l.token = token;
        IF NOT FOUND THEN
            RAISE serialization_failure USING
                MESSAGE = pg_catalog.format('lease "%s" has changed after the transaction''s snapshot', name);
        END IF;
    END IF;
    IF current_setting('synchronous_commit') NOT IN ('on', 'remote_apply') THEN
        PERFORM set_config('synchronous_commit', 'on', true);
    END IF;
END $$;
COMMENT ON FUNCTION dist_lock_prepare_write(text, bigint) IS
'Internal. Checks that the snapshot shows the tenure, and makes this transaction wait for the disk.';

-- Returns the number of the attempt, or NULL. The caller has passed the fence, or has just taken the lease.
CREATE FUNCTION dist_lock_start_run(
    name text, owner text, token bigint, every interval, zone text, start interval, attempts integer, key text)
RETURNS integer
LANGUAGE plpgsql COST 10000 AS $$
#variable_conflict use_variable
DECLARE
    run record := dist_lock_check_run(name, every, zone, start, attempts, key);
    numbers integer[];
    has_written boolean;
    started record;
BEGIN
    PERFORM dist_lock_prepare_write(name, token);
    -- The last attempt may have changed in a way that this call cannot see, so the call offers its row again. The conflict
    -- waits for an uncommitted outcome, and raises 40001 for a row that a fixed snapshot lacks.
    IF run.due AND run.attempt > 0 THEN
        numbers := ARRAY[run.attempt];
    END IF;
    -- If the unfinished attempt belongs to this tenure, the call is a repetition.
    IF run.due AND run.attempt < attempts AND run.unfinished IS DISTINCT FROM token THEN
        numbers := pg_catalog.array_append(numbers, run.attempt + 1);
    END IF;
    INSERT INTO dist_lock_new_run (name, key, attempt, token, owner, period, period_start, period_end)
    SELECT name, run.key, n.attempt, token, owner, justify_hours(every), run.period_start, run.period_end
      FROM pg_catalog.unnest(numbers) AS n (attempt)
        ON CONFLICT DO NOTHING;
    has_written := FOUND;

    SELECT r.key, r.attempt INTO started FROM lease_runs AS r
     WHERE r.name = name COLLATE "C" AND r.token = token AND r.succeeded IS NULL;
    IF started.key <> run.key COLLATE "C" THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = pg_catalog.format('lease "%s" has an unfinished run of key "%s"', name, started.key);
    END IF;
    -- Without a conflict, the key was forgotten. It may have succeeded since, with a lower number.
    IF has_written AND started.attempt = run.attempt
       AND current_setting('transaction_isolation') IN ('repeatable read', 'serializable') THEN
        RAISE serialization_failure USING MESSAGE =
            pg_catalog.format('key "%s" of lease "%s" was forgotten after the transaction''s snapshot', run.key, name);
    END IF;
    IF has_written AND run.overlap IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = run.overlap;
    END IF;
    RETURN started.attempt;
END $$;
COMMENT ON FUNCTION dist_lock_start_run(text, text, bigint, interval, text, interval, integer, text) IS
'Internal. Records a start.';

CREATE FUNCTION lease_run_start_per(
    name text, owner text, every interval, zone text DEFAULT NULL, start interval DEFAULT '0',
    attempts integer DEFAULT 1, key text DEFAULT NULL)
RETURNS integer
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    token bigint;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    token := lease_token(name, owner);
    IF token IS NULL THEN
        RAISE SQLSTATE 'LEASE' USING MESSAGE = pg_catalog.format('owner "%s" does not hold lease "%s"', owner, name);
    END IF;
    PERFORM lease_fence(name, token);
    RETURN dist_lock_start_run(name, owner, token, every, zone, start, attempts, key);
END $$;
COMMENT ON FUNCTION lease_run_start_per(text, text, interval, text, interval, integer, text) IS
'Begins a run of the current period, or of "key", in the tenure of "owner". Returns the number of the attempt, or NULL if the key has succeeded or its attempts are used up. A repeated call returns the same number.';

CREATE FUNCTION lease_try_once_per(
    name text, owner text, ttl interval, every interval, zone text DEFAULT NULL, start interval DEFAULT '0',
    attempts integer DEFAULT 1, key text DEFAULT NULL)
RETURNS bigint
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    earlier_token bigint;
    token bigint;
    run record;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    -- Most calls find a success of their own role. If there is no period to compare, this saves half of their time.
    PERFORM FROM lease_runs AS r
      WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C" AND r.succeeded AND r.role = current_user;
    IF FOUND AND every IS NULL AND attempts > 0 AND octet_length(owner) BETWEEN 1 AND 255 THEN
        RETURN NULL;
    END IF;

    earlier_token := lease_token(name, owner);
    run := dist_lock_check_run(name, every, zone, start, attempts, key);
    IF NOT run.due THEN
        RETURN NULL;
    ELSIF lease_try(name, owner, ttl) THEN
        token := lease_token(name, owner);
    END IF;
    IF token IS NULL THEN
        RETURN NULL;
    ELSIF dist_lock_start_run(name, owner, token, every, zone, start, attempts, run.key) IS NOT NULL THEN
        RETURN token;
    ELSIF token IS DISTINCT FROM earlier_token THEN -- another run has ended just before the try
        PERFORM lease_release(name, owner, NULL::interval, token);
    END IF;
    RETURN NULL;
END $$;
COMMENT ON FUNCTION lease_try_once_per(text, text, interval, interval, text, interval, integer, text) IS
'Takes the lease and begins a run of the current period, or of "key". Returns the token, or NULL if the lease is not available or the key is not due. Writes nothing for a key that is not due.';

CREATE FUNCTION lease_run_start(name text, owner text, key text, attempts integer DEFAULT 1) RETURNS integer
COST 10000 RETURN lease_run_start_per(name, owner, NULL::interval, NULL::text, NULL::interval, attempts, key);
COMMENT ON FUNCTION lease_run_start(text, text, text, integer) IS
'Does the same as lease_run_start_per(), for a key without a period.';

CREATE FUNCTION lease_try_once(name text, owner text, ttl interval, key text, attempts integer DEFAULT 1)
RETURNS bigint
COST 10000 RETURN lease_try_once_per(name, owner, ttl, NULL::interval, NULL::text, NULL::interval, attempts, key);
COMMENT ON FUNCTION lease_try_once(text, text, interval, text, integer) IS
'Does the same as lease_try_once_per(), for a key without a period.';

CREATE FUNCTION dist_lock_add_run(name text, owner text, key text, attempts integer, token bigint)
RETURNS integer
COST 10000 RETURN lease_run_start(name, owner, key, attempts);
COMMENT ON FUNCTION dist_lock_add_run(text, text, text, integer, bigint) IS
'Internal. For calls of version 1.2 that wait for the update, and for dumps with grants on this function.';

CREATE FUNCTION lease_run_finish(
    name text, token bigint, succeeded boolean DEFAULT true, detail text DEFAULT NULL)
RETURNS void
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    IF succeeded IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'succeeded must not be null';
    END IF;
    PERFORM lease_fence(name, token);
    PERFORM dist_lock_prepare_write(name, token);
    UPDATE dist_lock_held_run AS r SET finished_at = clock_timestamp(), succeeded = succeeded, detail = left(detail, 1000)
     WHERE r.name = name COLLATE "C" AND r.token = token AND r.succeeded IS NULL;
    IF NOT FOUND THEN -- a repeated transaction must not commit its writes twice
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = pg_catalog.format('lease "%s" has no unfinished run with token %s', name, token);
    END IF;
END $$;
COMMENT ON FUNCTION lease_run_finish(text, bigint, boolean, text) IS
'Passes the fence, and records the end of the run of this tenure, with the first 1000 characters of "detail". Fails if the tenure has no unfinished run.';

-- Deletes runs.
-- Invariant: a purge keeps each key that is running, and each period that has not ended.

CREATE FUNCTION lease_run_forget(name text, key text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    has_deleted boolean;
    may_delete boolean;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    IF name IS NULL OR key IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'name and key must not be null';
    ELSIF octet_length(name) NOT BETWEEN 1 AND 255 OR octet_length(key) NOT BETWEEN 1 AND 255 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'name and key must have 1 to 255 bytes';
    END IF;
    DELETE FROM dist_lock_own_run AS r WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C";
    has_deleted := FOUND;

    SELECT bool_and(pg_catalog.pg_has_role(to_regrole(quote_ident(r.role::text)), 'USAGE') IS TRUE
                    OR pg_catalog.has_table_privilege('dist_lock_run', 'DELETE'))
      INTO may_delete FROM lease_runs AS r WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C";
    IF may_delete IS NULL THEN -- no run is left
        RETURN has_deleted;
    ELSIF may_delete THEN
        RAISE object_in_use USING MESSAGE = pg_catalog.format('key "%s" of lease "%s" is still running', key, name);
    END IF;
    RAISE insufficient_privilege USING
        MESSAGE = pg_catalog.format('key "%s" of lease "%s" was run by another role', key, name),
        DETAIL = 'This needs the privileges of the role in "lease_runs", or DELETE on "dist_lock_run".';
END $$;
COMMENT ON FUNCTION lease_run_forget(text, text) IS
'Deletes the runs of a key, so that it runs again. Allowed for the role that ran it. Returns false if the key has no run.';

-- Deletes those of these keys that have ended by `cutoff`. The two arrays hold the name and the key of each.
-- `refused` tells whether runs of other roles had to stay.
CREATE FUNCTION dist_lock_purge_keys(names text[], keys text[], cutoff timestamptz, keep_last boolean,
                                                OUT deleted bigint, OUT refused boolean)
LANGUAGE plpgsql COST 10000 SET jit = off SET plan_cache_mode = force_custom_plan AS $$
#variable_conflict use_variable
DECLARE
    may_delete_all CONSTANT boolean := pg_catalog.has_table_privilege('dist_lock_run', 'DELETE');
BEGIN
    -- Leaves out the last success of each name. Without `keep_last`, only a name with a younger run keeps it.
    SELECT pg_catalog.array_agg(k.name), pg_catalog.array_agg(k.key) INTO names, keys
      FROM (SELECT g.name COLLATE "C", g.key COLLATE "C" FROM unnest(names, keys) AS g (name, key)
            EXCEPT
            SELECT n.name, (SELECT r.key FROM lease_runs AS r
                             WHERE r.name = ANY (ARRAY[n.name]) AND r.started_at IS NOT NULL AND r.succeeded
                             ORDER BY r.name DESC, r.started_at DESC LIMIT 1)
              FROM (SELECT DISTINCT pg_catalog.unnest(names) COLLATE "C") AS n (name)
             WHERE keep_last OR (SELECT r.started_at FROM lease_runs AS r
                                  WHERE r.name = ANY (ARRAY[n.name]) AND r.started_at IS NOT NULL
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
COMMENT ON FUNCTION dist_lock_purge_keys(text[], text[], timestamptz, boolean) IS
'Internal. Purges those of the given keys that have ended.';

-- Purges the keys of the next 5,000 runs that have started after `after`, and moves `after` on. It is NULL at the end.
CREATE FUNCTION dist_lock_purge_runs(older_than interval, name text, keep_last boolean, INOUT after timestamptz,
                                                OUT deleted bigint, OUT refused boolean)
LANGUAGE plpgsql COST 10000 SET jit = off SET plan_cache_mode = force_custom_plan AS $$
#variable_conflict use_variable
DECLARE
    batch_size CONSTANT integer := 5000;
    cutoff timestamptz;
    batch record;
BEGIN
    IF older_than IS NULL OR keep_last IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'older_than and keep_last must not be null';
    ELSIF older_than < '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'older_than must not be negative';
    END IF;
    cutoff := clock_timestamp() - date_part('epoch', LEAST(older_than, interval '1000 years')) * interval '1 s';

    SELECT pg_catalog.array_agg(b.name) AS names, pg_catalog.array_agg(b.key) AS keys, max(b.started_at) AS until INTO batch
      FROM (SELECT r.name, r.key, r.started_at FROM lease_runs AS r
             WHERE (name IS NULL OR r.name = ANY (ARRAY[name COLLATE "C"])) AND r.started_at > after AND r.started_at <= cutoff
             ORDER BY CASE WHEN name IS NOT NULL THEN r.name END, r.started_at FETCH FIRST batch_size ROWS WITH TIES) AS b;
    SELECT * INTO deleted, refused FROM dist_lock_purge_keys(batch.names, batch.keys, cutoff, keep_last);
    after := CASE WHEN pg_catalog.cardinality(batch.keys) >= batch_size THEN batch.until END;
END $$;
COMMENT ON FUNCTION dist_lock_purge_runs(interval, text, boolean, timestamptz) IS
'Internal. Purges one batch of runs.';

CREATE FUNCTION lease_run_purge(older_than interval, name text DEFAULT NULL) RETURNS bigint
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    after timestamptz := timestamptz '-infinity';
    deleted bigint;
    runs bigint := 0;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    WHILE after IS NOT NULL LOOP
        SELECT b.after, b.deleted INTO after, deleted FROM dist_lock_purge_runs(older_than, name, true, after) AS b;
        runs := runs + deleted;
    END LOOP;
    RETURN runs;
END $$;
COMMENT ON FUNCTION lease_run_purge(interval, text) IS
'Forgets the keys whose runs are all older than "older_than", of one lease or of all. Keeps periods that have not ended, the last success of each lease, and the runs of other roles. Returns the number of deleted runs.';

-- A procedure that commits cannot have a SET clause. So each of its transactions sets search_path.
CREATE PROCEDURE lease_purge_all(older_than interval, name text DEFAULT NULL, keep_last boolean DEFAULT true,
                                            INOUT leases bigint DEFAULT NULL, INOUT runs bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    after pg_catalog.timestamptz := pg_catalog.timestamptz '-infinity';
    batch pg_catalog.record;
    was_refused boolean := false;
BEGIN
    COMMIT; -- fails inside a transaction block
    leases := 0;
    runs := 0;
    IF name IS NULL THEN
        SET LOCAL search_path = pg_catalog, pg_temp;
        PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
           FROM pg_extension WHERE extname = 'lease';
        CALL lease_purge_batches(older_than, leases);
    END IF;
    WHILE after IS NOT NULL LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED; -- at a stricter level, a change of an old run would end the purge
        SET LOCAL search_path = pg_catalog, pg_temp;
        PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
           FROM pg_extension WHERE extname = 'lease';
        batch := dist_lock_purge_runs(older_than, name, keep_last, after);
        after := batch.after;
        runs := runs + batch.deleted;
        was_refused := was_refused OR batch.refused;
    END LOOP;
    COMMIT;
    IF was_refused THEN
        RAISE WARNING 'old runs of other roles were not purged' USING
            HINT = 'A role with DELETE on "dist_lock_run" may purge all runs.';
    END IF;
END $$;
COMMENT ON PROCEDURE lease_purge_all(interval, text, boolean, bigint, bigint) IS
'Purges leases as lease_purge_batches(), and runs as lease_run_purge(), and commits after each batch. With "name", purges only the runs of this lease. Unless "keep_last" is true, also deletes the last success of a lease that has no younger run.';

-- Deletes the leases and runs of names that are used once.
-- Invariant: it reads only the rows of the prefix, and keeps all rows that lease_purge_all() keeps.

-- A procedure that commits cannot have a SET clause. So each of its transactions sets search_path and the planner.
CREATE PROCEDURE lease_purge_prefix(older_than interval, prefix text, keep_last boolean DEFAULT true,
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
        PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
           FROM pg_extension WHERE extname = 'lease';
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

-- End of the copy.

SELECT pg_catalog.pg_extension_config_dump('dist_lock_run'::pg_catalog.regclass, '');

--
-- Rights
--

-- All roles may call the other functions, unless default privileges say otherwise.
REVOKE ALL ON ROUTINE lease_break(text), lease_purge(interval), lease_purge_batches(interval, bigint) FROM PUBLIC;

REVOKE ALL ON dist_lock, dist_lock_note, dist_lock_run, dist_lock_token, dist_lock_grace, dist_lock_recovery FROM PUBLIC;
-- The owner of the database can dump it. For a restore, it also needs INSERT on dist_lock.
GRANT SELECT ON dist_lock TO pg_database_owner;
GRANT SELECT ON dist_lock_note, leases, lease_waiters, lease_recovery, lease_runs TO PUBLIC;
GRANT SELECT, INSERT ON dist_lock_note, dist_lock_run TO pg_database_owner;

-- A column of this type in another table would keep an update from altering dist_lock.
REVOKE ALL ON TYPE dist_lock FROM PUBLIC;
-- pg_dump would warn of these initial privileges of a row type. The server forgets them when the type leaves the
-- extension. Before PostgreSQL 17, the type has to join the extension first.
DO LANGUAGE plpgsql '
BEGIN
    ALTER EXTENSION lease ADD TYPE dist_lock;
EXCEPTION WHEN object_not_in_prerequisite_state THEN
    NULL;
END';
ALTER EXTENSION lease DROP TYPE dist_lock;

GRANT SELECT, UPDATE ON dist_lock_held_run TO PUBLIC;
GRANT INSERT ON dist_lock_new_run TO PUBLIC;
GRANT SELECT, DELETE ON dist_lock_own_run TO PUBLIC;

SET LOCAL search_path = pg_catalog, pg_temp;

-- Revokes what default privileges have added on the views of the runs. A role could change the runs of others with it.
DO LANGUAGE plpgsql $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT format('REVOKE %s ON %s FROM %s', privilege_type, c.oid::regclass,
                      CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
          FROM pg_extension JOIN pg_class AS c ON relnamespace = extnamespace, aclexplode(relacl)
         WHERE extname = 'lease' AND grantee <> relowner
           AND CASE relname WHEN 'lease_runs' THEN privilege_type <> 'SELECT'
                            WHEN 'dist_lock_held_run' THEN grantee <> 0 OR privilege_type NOT IN ('SELECT', 'UPDATE')
                            WHEN 'dist_lock_new_run' THEN grantee <> 0 OR privilege_type <> 'INSERT'
                            WHEN 'dist_lock_own_run' THEN grantee <> 0 OR privilege_type NOT IN ('SELECT', 'DELETE') END
    LOOP
        EXECUTE command;
    END LOOP;
END $$;
