-- lease 1.2: objects that 1.1 does not have, and their rights.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.2'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
AS 'MODULE_PATHNAME', 'lease_renew_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;

COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Renews several leases, each with its own owner, ttl and token, and never waits for a row. Returns an answer for each lease. True: renewed. False: the owner does not hold the lease. NULL: unchanged, because the row is locked or the ttl was refused.';

-- It shares the C function of lease_release, which sessions with an older library have, too.
CREATE FUNCTION lease_release_nowait(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000 SET lock_timeout TO '10ms';

COMMENT ON FUNCTION lease_release_nowait(text, text, interval, bigint) IS
'Does the same as lease_release(), but raises SQLSTATE 55P03 after 10 ms at a lock, such as that of a fence.';

-- The view counts the locks of the queues (see src/locks/gate.cpp), because lease_waiters reads the whole table.
-- It calls no new C function, which sessions with an older library would lack.
DO LANGUAGE plpgsql $$
DECLARE -- a new definition would reset options that an administrator has set, such as security_invoker
    options text := (SELECT pg_catalog.array_to_string(reloptions, ', ') FROM pg_catalog.pg_class
                     WHERE oid OPERATOR(pg_catalog.=) 'leases'::pg_catalog.regclass);
BEGIN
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
IF options IS NOT NULL THEN
    EXECUTE pg_catalog.format('ALTER VIEW leases SET (%s)', options);
END IF;
END $$;

-- Rights on dist_lock alone let the owner of the database dump and restore it, as in version 1.0.
GRANT SELECT, INSERT ON dist_lock_note TO pg_database_owner;

-- The rest of the script finds only names in pg_catalog.
SET LOCAL search_path = pg_catalog, pg_temp;

-- Runs. sql/runs/embed copies their text here.
DO LANGUAGE plpgsql $embed$
DECLARE
    target regnamespace := (SELECT extnamespace FROM pg_extension WHERE extname = 'lease');
BEGIN
EXECUTE replace($runs$
-- The key of a period.
-- Invariant: the key depends on no setting of the session, and never returns to an earlier period.

CREATE FUNCTION @schema@.lease_period(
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

COMMENT ON FUNCTION @schema@.lease_period(interval, text, interval, timestamptz) IS
'Returns the beginning of the period that contains "at", as the key of a run. Periods up to an hour count in UTC, and longer ones by the wall clock of "zone". "start" moves the beginning.';

-- The table of runs, and the views through which roles read and change it.
-- Invariant: only the role of a tenure writes its runs, and a tenure has at most one unfinished run.

CREATE TABLE @schema@.dist_lock_run (
    name        text COLLATE "C",
    key         text COLLATE "C",
    attempt     integer,
    token       bigint NOT NULL,
    owner       text COLLATE "C" NOT NULL,
    role        name NOT NULL DEFAULT current_user,
    started_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    finished_at timestamptz,
    succeeded   boolean,
    detail      text,
    PRIMARY KEY (name, key, attempt)
);
CREATE UNIQUE INDEX dist_lock_run_unfinished ON @schema@.dist_lock_run (name, token)
 WHERE succeeded IS NULL;
COMMENT ON TABLE @schema@.dist_lock_run IS 'One row for each attempt at a key. Read it through the view "lease_runs".';

CREATE FUNCTION @schema@.dist_lock_require(condition boolean, code text, message text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF condition THEN
        RETURN true;
    END IF;
    RAISE USING ERRCODE = code, MESSAGE = message;
END $$;
COMMENT ON FUNCTION @schema@.dist_lock_require(boolean, text, text) IS 'Internal. Raises the errors of runs.';

CREATE VIEW @schema@.lease_runs AS
SELECT r.name, r.key, r.attempt, r.token,
       CASE WHEN caller.may_see THEN r.owner END AS owner,
       r.started_at, r.finished_at,
       CASE WHEN caller.may_see THEN r.detail END AS detail,
       CASE WHEN r.succeeded THEN 'succeeded'
            WHEN NOT r.succeeded THEN 'failed'
            WHEN (SELECT max(d.expiry) FROM ONLY @schema@.dist_lock AS d
                   WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner)) > clock_timestamp() THEN 'running'
            ELSE 'lost'
       END AS state
  FROM @schema@.dist_lock_run AS r,
       LATERAL (SELECT pg_has_role('pg_read_all_stats', 'USAGE')
                       OR pg_has_role(to_regrole(quote_ident(r.role)), 'USAGE')) AS caller (may_see)
 -- The dump of an older version closes only the view "leases" when it is restored.
 WHERE (SELECT @schema@.dist_lock_require(has_table_privilege(typrelid, 'SELECT'), '42501',
                                             'permission denied for view leases')
          FROM pg_type WHERE oid = pg_typeof(NULL::@schema@.leases));
COMMENT ON VIEW @schema@.lease_runs IS 'One row for each attempt at a key, with its outcome.';

-- Each form has its own rule for the role of a caller, and puts it into this view.
CREATE VIEW @schema@.dist_lock_held_run WITH (security_barrier) AS
SELECT name, key, attempt, token, owner, finished_at, succeeded, detail FROM @schema@.dist_lock_run AS r
 WHERE (SELECT bool_or(d.granted_to IS NULL OR pg_has_role(current_user, to_regrole(quote_ident(d.granted_to)), 'USAGE'))
          FROM ONLY @schema@.dist_lock AS d WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner))
  WITH CHECK OPTION;
COMMENT ON VIEW @schema@.dist_lock_held_run IS 'Internal. The runs that the caller may start and finish.';

CREATE VIEW @schema@.dist_lock_own_run WITH (security_barrier) AS
SELECT name, key FROM @schema@.dist_lock_run
 WHERE pg_has_role(to_regrole(quote_ident(role)), 'USAGE') OR has_table_privilege(tableoid, 'DELETE');
COMMENT ON VIEW @schema@.dist_lock_own_run IS 'Internal. The runs that the caller may delete.';

-- The name of the schema must not stand in this quoted text, which it could end.
DO $$ BEGIN EXECUTE (
    SELECT string_agg(format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, meaning), ';')
      FROM (VALUES ('name', 'Name of the lease.'),
                   ('key', 'The piece of work, for example a period.'),
                   ('attempt', 'Number of the run for this key, from 1.'),
                   ('token', 'Token of the tenure in which the run started.'),
                   ('owner', 'Owner of that tenure.'),
                   ('role', 'Role that started the run.'),
                   ('started_at', 'Time of the start.'),
                   ('finished_at', 'Time of lease_run_finish(), or NULL.'),
                   ('succeeded', 'Outcome, or NULL if the run was not finished.'),
                   ('detail', 'Text from lease_run_finish().'),
                   ('state', 'running, succeeded, failed, or lost if the tenure ended first.')) AS c (attname, meaning)
           JOIN pg_attribute USING (attname) JOIN pg_class AS r ON r.oid = attrelid
           JOIN pg_proc ON (proname, pronamespace, proowner) = ('dist_lock_require', relnamespace, relowner)
     WHERE relname IN ('dist_lock_run', 'lease_runs', 'dist_lock_held_run', 'dist_lock_own_run')
       AND pg_get_userbyid(relowner) = current_user);
END $$;

-- Starts, finishes and forgets runs, with the rights of the caller. The bodies are bound to their objects when they
-- are created. So they depend neither on search_path nor on the name of the schema.
-- Invariant: a key starts at most "attempts" times, and never after a success.

CREATE FUNCTION @schema@.lease_run_due(name text, key text, attempts integer DEFAULT 1) RETURNS boolean
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_require(num_nulls(name, key, attempts) = 0, '22004', 'name, key and attempts must not be null'),
           @schema@.dist_lock_require(octet_length(name) BETWEEN 1 AND 255, '22023', 'name must have 1 to 255 bytes'),
           @schema@.dist_lock_require(octet_length(key) BETWEEN 1 AND 255, '22023', 'key must have 1 to 255 bytes'),
           @schema@.dist_lock_require(attempts > 0, '22023', 'attempts must be at least 1');
    SELECT bool_or(state = 'running') IS TRUE OR bool_or(state = 'succeeded' OR attempt >= attempts) IS NOT TRUE
      FROM @schema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $2);
END;
COMMENT ON FUNCTION @schema@.lease_run_due(text, text, integer) IS
'Returns false if the key has succeeded, or if all of its attempts have ended. Only reads.';

-- A grant or fence of the extension can succeed although the snapshot does not show this tenure.
CREATE FUNCTION @schema@.dist_lock_prepare_write(name text, token bigint) RETURNS void
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_require(bool_and(l.token = $2), '40001',
                                         format('lease "%s" has changed after the transaction''s snapshot', $1))
      FROM @schema@.leases AS l WHERE l.name = $1;
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') <> 'remote_apply';
END;
COMMENT ON FUNCTION @schema@.dist_lock_prepare_write(text, bigint) IS
'Internal. Checks that the snapshot shows the tenure, and makes this transaction wait for the disk.';

-- The caller has passed the fence, or has just taken the lease.
CREATE FUNCTION @schema@.dist_lock_add_run(name text, owner text, key text, attempts integer, token bigint)
RETURNS integer
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_prepare_write(name, token);
    -- Also offers the row of the last attempt again. That raises 40001 if the snapshot lacks the end of this attempt.
    -- No attempt follows an unfinished one of this tenure, whose success another session may commit at any moment.
    INSERT INTO @schema@.dist_lock_held_run (name, owner, key, token, attempt)
    SELECT $1, $2, $3, $5, generate_series(COALESCE(max(attempt), 1), COALESCE(max(attempt), 0)
                                           + (bool_or(r.token = $5 AND finished_at IS NULL) IS NOT TRUE)::integer)
      FROM @schema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $3)
    HAVING CASE WHEN @schema@.lease_run_due($1, $3, attempts) THEN COALESCE(max(attempt), 0) < attempts END
        ON CONFLICT DO NOTHING;
    SELECT CASE WHEN @schema@.dist_lock_require(r.key = $3, '55000',
                         format('lease "%s" has an unfinished run of key "%s"', r.name, r.key)) THEN attempt END
      FROM @schema@.dist_lock_held_run AS r WHERE (r.name, r.token) = ($1, $5) AND succeeded IS NULL;
END;
COMMENT ON FUNCTION @schema@.dist_lock_add_run(text, text, text, integer, bigint) IS 'Internal. Records a start.';

CREATE FUNCTION @schema@.lease_run_start(name text, owner text, key text, attempts integer DEFAULT 1)
RETURNS integer
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_add_run(name, owner, key, attempts, token)
      FROM (SELECT token,
                   @schema@.dist_lock_require(token IS NOT NULL, 'LEASE',
                                                 format('owner "%s" does not hold lease "%s"', owner, name)),
                   @schema@.lease_fence(name, token)
              FROM @schema@.lease_token(name, owner) AS token OFFSET 0) AS fenced;
END;
COMMENT ON FUNCTION @schema@.lease_run_start(text, text, text, integer) IS
'Begins a run of "key" in the tenure of "owner", and returns the number of the attempt. Returns NULL if the key has succeeded, or if its attempts are used up. A repeated call returns the same number.';

CREATE FUNCTION @schema@.lease_try_once(name text, owner text, ttl interval, key text, attempts integer DEFAULT 1)
RETURNS bigint
COST 10000 BEGIN ATOMIC
    SELECT CASE WHEN token IS NULL THEN NULL
                WHEN @schema@.dist_lock_add_run(name, owner, key, attempts, token) IS NOT NULL THEN token
                -- Another run has ended just before the try.
                WHEN token = earlier_token THEN NULL
                WHEN @schema@.lease_release(name, owner, NULL::interval, token) THEN NULL
           END
      FROM (SELECT earlier_token,
                   CASE WHEN NOT @schema@.lease_run_due(name, key, attempts) THEN NULL
                        WHEN @schema@.lease_try(name, owner, ttl) THEN @schema@.lease_token(name, owner)
                   END AS token
              FROM @schema@.lease_token(name, owner) AS earlier_token OFFSET 0) AS tried;
END;
COMMENT ON FUNCTION @schema@.lease_try_once(text, text, interval, text, integer) IS
'Takes the lease and begins a run of "key". Returns the token, or NULL if the lease is not available or the key is not due. Writes nothing for a key that is not due.';

CREATE FUNCTION @schema@.lease_run_finish(
    name text, token bigint, succeeded boolean DEFAULT true, detail text DEFAULT NULL)
RETURNS void
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_require(succeeded IS NOT NULL, '22004', 'succeeded must not be null');
    SELECT @schema@.lease_fence(name, token);
    SELECT @schema@.dist_lock_prepare_write(name, token);
    -- A second call fails, so that a repeated transaction cannot commit its writes twice.
    WITH finished AS (
        UPDATE @schema@.dist_lock_held_run AS r SET finished_at = clock_timestamp(), succeeded = $3, detail = left($4, 1000)
         WHERE (r.name, r.token) = ($1, $2) AND r.succeeded IS NULL RETURNING attempt)
    SELECT @schema@.dist_lock_require(count(*) = 1, '55000',
                                         format('lease "%s" has no unfinished run with token %s', name, token))
      FROM finished;
END;
COMMENT ON FUNCTION @schema@.lease_run_finish(text, bigint, boolean, text) IS
'Passes the fence, and records the end of the run of this tenure, with the first 1000 characters of "detail". Fails if the tenure has no unfinished run.';

CREATE FUNCTION @schema@.lease_run_forget(name text, key text) RETURNS boolean
COST 10000 BEGIN ATOMIC
    SELECT @schema@.lease_run_due(name, key, 1); -- checks the arguments
    WITH forgotten AS (DELETE FROM @schema@.dist_lock_own_run AS r WHERE (r.name, r.key) = ($1, $2) RETURNING r.key)
    SELECT @schema@.dist_lock_require(
               count(*) = (SELECT count(*) FROM @schema@.dist_lock_own_run AS o WHERE (o.name, o.key) = ($1, $2)),
               '42501', format('key "%s" of lease "%s" was run by another role', $2, $1))
           AND @schema@.dist_lock_require(bool_or(state = 'running') IS NOT TRUE,
               '55006', format('key "%s" of lease "%s" is still running', $2, $1))
           AND EXISTS (SELECT FROM forgotten)
      FROM @schema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $2);
END;
COMMENT ON FUNCTION @schema@.lease_run_forget(text, text) IS
'Deletes the runs of a key, so that it runs again. Allowed for the role that ran it. Returns false if the key has no run.';

CREATE FUNCTION @schema@.lease_run_purge(older_than interval, name text DEFAULT NULL) RETURNS bigint
COST 10000 BEGIN ATOMIC
    SELECT @schema@.dist_lock_require(older_than IS NOT NULL, '22004', 'older_than must not be null'),
           @schema@.dist_lock_require(older_than >= '0', '22023', 'older_than must not be negative');
    WITH keys AS (
        SELECT r.name, r.key, max(finished_at) FILTER (WHERE state = 'succeeded') AS success,
               max(max(finished_at) FILTER (WHERE state = 'succeeded')) OVER (PARTITION BY r.name) AS last_success,
               bool_and(state <> 'running' AND clock_timestamp() - COALESCE(finished_at, started_at) >= older_than) AS is_old
          FROM @schema@.lease_runs AS r WHERE $2 IS NULL OR r.name = $2 GROUP BY r.name, r.key
    ), deleted AS (
        DELETE FROM @schema@.dist_lock_own_run AS r USING keys AS k
         WHERE (r.name, r.key) = (k.name, k.key) AND is_old AND (success = last_success) IS NOT TRUE RETURNING r.key)
    SELECT count(*) FROM deleted;
END;
COMMENT ON FUNCTION @schema@.lease_run_purge(interval, text) IS
'Forgets the keys whose runs are all older than "older_than", of one lease or of all. Keeps the last success of each lease, and the runs of other roles. Returns the number of deleted runs.';

$runs$, '@schema@', target::text);
EXECUTE format('GRANT SELECT ON %1$s.lease_runs TO PUBLIC;
                GRANT SELECT, INSERT, UPDATE ON %1$s.dist_lock_held_run TO PUBLIC;
                GRANT SELECT, DELETE ON %1$s.dist_lock_own_run TO PUBLIC;
                GRANT SELECT, INSERT ON %1$s.dist_lock_run TO pg_database_owner', target);
PERFORM pg_extension_config_dump(format('%s.dist_lock_run', target)::regclass, '');
END $embed$;

-- Rights. This part comes last.
DO LANGUAGE plpgsql $$
DECLARE
    -- Each new object takes the rights of an older one. So an update opens nothing that an administrator has closed.
    heirs CONSTANT text[] := ARRAY[
        ['dist_lock_grace',     'dist_lock_token'],
        ['dist_lock_recovery',  'dist_lock_token'],
        ['dist_lock_note',      'dist_lock'],
        ['dist_lock_note',      'leases'],
        ['dist_lock_run',       'dist_lock'],
        ['lease_runs',          'leases'],
        ['lease_acquire_all',   'lease_acquire'],
        ['lease_hand_over',     'lease_release'],
        ['lease_purge_batches', 'lease_purge'],
        ['lease_release_all',   'lease_release'],
        ['lease_reopen',        'lease_release']];

    database_owner CONSTANT oid := 'pg_database_owner'::regrole;
    initial pg_init_privs[];
    commands text[];
    command text;
BEGIN
    WITH member AS (
        SELECT d.classid, d.objid, o.*, e.extowner, d.xmin = e.xmin AS is_new -- made by this transaction
        FROM pg_extension AS e
             JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
             CROSS JOIN LATERAL (
                 SELECT relname, 'TABLE ' || oid::regclass, relkind = 'v', relowner, COALESCE(relacl, acldefault('r', relowner))
                 FROM pg_class WHERE (tableoid, oid) = (d.classid, d.objid)
                 UNION ALL
                 SELECT proname, 'ROUTINE ' || oid::regprocedure, false, proowner, COALESCE(proacl, acldefault('f', proowner))
                 FROM pg_proc WHERE (tableoid, oid) = (d.classid, d.objid)
             ) AS o (name, object, is_view, owner, acl)
        WHERE e.extname = 'lease'
    ), held AS (
        SELECT m.*, a.grantee, a.privilege_type AS privilege, a.is_grantable FROM member AS m, aclexplode(m.acl) AS a
    ), heir AS (
        SELECT m.*, heirs[i][2] AS model FROM generate_subscripts(heirs, 1) AS i JOIN member AS m ON m.name = heirs[i][1]
    ), wanted AS (
        -- Programs may rely on the rights of an object that existed before. It only gains what a restore needs.
        SELECT h.object, r.privilege, r.grantee, r.is_grantable
        FROM heir AS h JOIN held AS r ON r.name = h.model
        WHERE r.grantee <> h.owner AND (r.privilege = 'SELECT' OR NOT r.is_view) AND (h.is_new OR r.privilege = 'INSERT')
    ), unwanted AS (
        -- The owner of the database keeps its rights only if all roles may read leases and notes.
        SELECT object, privilege, grantee FROM held
        WHERE name IN (SELECT name FROM heir) AND grantee <> owner
          AND CASE WHEN grantee <> database_owner THEN is_new
                   ELSE classid = 'pg_class'::regclass AND (SELECT NOT bool_and(has_table_privilege('public', objid, 'SELECT'))
                                                            FROM member WHERE name IN ('leases', 'dist_lock_note')) END
        EXCEPT SELECT object, privilege, grantee FROM wanted
        UNION ALL
        -- Default privileges could let a role move its runs to the lease of another role.
        SELECT object, privilege, grantee FROM held
        WHERE name IN ('dist_lock_held_run', 'dist_lock_own_run') AND grantee NOT IN (0, owner)
    ), change AS (
        SELECT 'REVOKE %s ON %s FROM %s' AS pattern, * FROM unwanted
        UNION ALL
        SELECT concat('GRANT %s ON %s TO %s', CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), object, privilege, grantee
        FROM (TABLE wanted EXCEPT SELECT object, privilege, grantee, is_grantable FROM held) AS missing
    ), scripted AS (
        -- The rights that the scripts give, without those from administrators. A GRANT or REVOKE in a script records
        -- both as initial privileges. pg_dump would then omit them, and pg_upgrade would fail after DROP ROLE.
        -- The first release of the update to 1.1 did so for dist_lock.
        SELECT m.objid, m.classid, 0, 'e',
               CASE m.name
                   WHEN 'dist_lock' THEN acldefault('r', m.extowner)
                   WHEN 'dist_lock_note' THEN acldefault('r', m.extowner) || makeaclitem(0, m.extowner, 'SELECT', false)
                                              || format('pg_database_owner=ar/%s', m.extowner::regrole)::aclitem
                   ELSE (SELECT array_agg(item) FROM pg_init_privs AS i, unnest(i.initprivs) AS item
                         WHERE (i.classoid, i.objoid, i.objsubid) = (m.classid, m.objid, 0)
                           AND EXISTS (SELECT FROM aclexplode(ARRAY[item]) WHERE grantee IN (0, grantor, database_owner)))
               END
        FROM member AS m
    )
    SELECT ARRAY(SELECT format(pattern, privilege, object, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
                 FROM change ORDER BY 1),
           ARRAY(SELECT ROW(s.*)::pg_init_privs FROM scripted AS s)
    INTO commands, initial;

    FOREACH command IN ARRAY commands LOOP
        EXECUTE command;
    END LOOP;

    -- No SQL command sets the initial privileges alone. Since PostgreSQL 17, pg_shdepend lists their roles.
    DELETE FROM pg_init_privs WHERE (classoid, objoid) IN (SELECT classoid, objoid FROM unnest(initial));
    INSERT INTO pg_init_privs SELECT * FROM unnest(initial) WHERE initprivs IS NOT NULL;
    DELETE FROM pg_shdepend AS s USING unnest(initial) AS i, pg_database AS b
    WHERE (s.dbid, s.classid, s.objid, s.deptype) = (b.oid, i.classoid, i.objoid, 'i') AND b.datname = current_database()
      AND (s.objsubid <> 0 OR s.refobjid NOT IN (SELECT grantee FROM aclexplode(i.initprivs)));
END $$;
