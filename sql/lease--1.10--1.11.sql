-- Updates lease from 1.10 to 1.11.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.11'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION lease_poll(name text, owner text, ttl interval, INOUT token bigint DEFAULT NULL, OUT "position" integer)
AS 'MODULE_PATHNAME', 'lease_poll'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;
COMMENT ON FUNCTION lease_poll(text, text, interval, bigint) IS
'Acquires the lease "name" if it is the turn of "owner", and returns the token. Otherwise keeps the place of "owner" in the queue for three seconds, and returns its position. Never waits. To give up the place, call lease_release(). Input values of "token" are as for lease_acquire().';

CREATE FUNCTION lease_poll_all(names text[], owner text, ttl interval, OUT tokens bigint[], OUT "position" integer)
AS 'MODULE_PATHNAME', 'lease_poll_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_poll_all(text[], text, interval) IS
'Like lease_poll(), but acquires all of these leases or none. The place is at the lease that is in the way.';

CREATE FUNCTION dist_lock_places(OUT name text, OUT pid integer, OUT kind text)
RETURNS SETOF record
AS 'MODULE_PATHNAME', 'lease_activity'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION dist_lock_places() IS
'Internal. Lists the waiters that poll, without reading "dist_lock".';

-- This function now warns about a key whose last attempt was interrupted.
CREATE OR REPLACE FUNCTION dist_lock_check_run(
    name text, every interval, zone text, start interval, attempts integer, INOUT key text,
    OUT due boolean, OUT succeeded boolean, OUT period_start timestamptz, OUT period_end timestamptz,
    OUT warning text, OUT overlap text, OUT attempt integer, OUT unfinished bigint)
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    current_key pg_catalog.text;
    run pg_catalog.record;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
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
                   'or delete the runs of this key with lease_run_forget().';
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
    ELSIF NOT due AND run.state = 'lost' THEN -- no process was left to report that
        warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because its last attempt was interrupted; '
                                     'to retry such a job, raise "attempts"', key, name);
    END IF;
    IF warning IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = warning;
    END IF;
END $$;

-- Locks the view "leases" in rounds that are shorter than deadlock_timeout, so that its readers go on beside a long
-- transaction. Errors: 55P03 after lock_timeout, or if it would stop jobs.
--
-- An update that started before version 1.4 has already locked the views of the runs. A job that waits for those must
-- not wait for a second round, and if it has read "leases", it would become the victim of a deadlock.
DO LANGUAGE plpgsql $$
DECLARE
    lock_timeout CONSTANT pg_catalog.text := pg_catalog.current_setting('lock_timeout');
    search_path CONSTANT pg_catalog.text := pg_catalog.current_setting('search_path');
    view CONSTANT pg_catalog.regclass := 'leases';
    gives_up_at pg_catalog.timestamptz;
    round_time interval;
    has_waited boolean := false;
BEGIN
    SET LOCAL search_path = pg_catalog, pg_temp;
    gives_up_at := clock_timestamp() + NULLIF(lock_timeout, '0')::interval;
    round_time := LEAST(current_setting('deadlock_timeout')::interval, interval '1 s') * 0.8;
    LOOP
        PERFORM FROM pg_locks AS job
          WHERE NOT job.granted AND pg_backend_pid() = ANY (pg_blocking_pids(job.pid))
            AND (has_waited OR job.pid IN (SELECT pid FROM pg_locks WHERE relation = view AND granted));
        IF FOUND THEN
            RAISE lock_not_available USING MESSAGE := 'could not lock view "leases" without stopping jobs',
                HINT := 'Run ALTER EXTENSION lease UPDATE TO ''1.10'', commit, and repeat this command in a transaction of its own.';
        END IF;
        BEGIN
            PERFORM set_config('lock_timeout', format('%ss',
                GREATEST(date_part('epoch', LEAST(round_time, gives_up_at - clock_timestamp())), 0.001)), true);
            -- This changes nothing, and locks only the view. LOCK TABLE would recurse into dist_lock.
            EXECUTE format('ALTER VIEW %s OWNER TO %s', view, (SELECT relowner::regrole FROM pg_class WHERE oid = view));
            EXIT;
        EXCEPTION WHEN lock_not_available THEN
            IF clock_timestamp() >= gives_up_at THEN
                RAISE;
            END IF;
        END;
        has_waited := true;
        PERFORM pg_sleep_for(LEAST(round_time, gives_up_at - clock_timestamp()));
    END LOOP;
    PERFORM set_config('lock_timeout', lock_timeout, true), set_config('search_path', search_path, true);
END $$;

-- This view now counts the waiters that poll.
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
IF options IS NOT NULL THEN
    EXECUTE pg_catalog.format('ALTER VIEW leases SET (%s)', options);
END IF;
END $$;
COMMENT ON COLUMN leases.waiters IS 'How many waiters are queued for the lease.';
COMMENT ON VIEW lease_waiters IS 'Waiters for a lease, and sessions that use one in an open transaction.';
COMMENT ON COLUMN lease_waiters.pid IS 'Process ID of the session; NULL for a prepared transaction, or a waiter that polls.';

-- Rights. This part comes last.
SET LOCAL search_path = pg_catalog, pg_temp;

-- An update opens nothing that an administrator has closed. So each new routine gets the rights of an old one, its model.
DO LANGUAGE plpgsql $$
DECLARE
    heir record;
    command text;
BEGIN
    FOR heir IN
        WITH member AS (
            SELECT p.oid::regprocedure, p.proname, p.proowner, COALESCE(p.proacl, acldefault('f', p.proowner)) AS acl
              FROM pg_extension AS e JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
                   JOIN pg_proc AS p ON (p.tableoid, p.oid) = (d.classid, d.objid)
             WHERE e.extname = 'lease')
        SELECT n.*, m.oid AS model, m.acl AS model_acl
          FROM (VALUES ('dist_lock_places', 'lease_activity'),
                       ('lease_poll',       'lease_acquire'),
                       ('lease_poll_all',   'lease_acquire_all')) AS v (name, model)
               JOIN member AS n ON n.proname = v.name JOIN member AS m ON m.proname = v.model
    LOOP
        FOR command IN
            SELECT format('REVOKE ALL ON ROUTINE %s FROM %s', heir.oid, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
              FROM aclexplode(heir.acl)
             WHERE grantee <> heir.proowner AND grantee NOT IN (SELECT grantee FROM aclexplode(heir.model_acl))
            UNION ALL
            SELECT format('GRANT EXECUTE ON ROUTINE %s TO %s %s', heir.oid, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                          CASE WHEN is_grantable THEN 'WITH GRANT OPTION' END)
              FROM aclexplode(heir.model_acl)
             WHERE grantee <> heir.proowner AND (is_grantable OR grantee NOT IN (SELECT grantee FROM aclexplode(heir.acl)))
        LOOP
            EXECUTE command;
        END LOOP;

        -- These commands have recorded the administrator's rights as initial privileges. pg_dump would omit them, and
        -- pg_upgrade would fail after DROP ROLE. So the routine also takes those that a script has given to its model.
        -- No SQL command sets them alone. Since PostgreSQL 17, pg_shdepend lists their roles.
        DELETE FROM pg_init_privs WHERE (classoid, objoid) = ('pg_proc'::regclass, heir.oid);
        INSERT INTO pg_init_privs
        SELECT heir.oid, 'pg_proc'::regclass, 0, 'e', array_agg(item) FROM pg_init_privs, unnest(initprivs) AS item
         WHERE (classoid, objoid) = ('pg_proc'::regclass, heir.model)
           AND EXISTS (SELECT FROM aclexplode(ARRAY[item]) WHERE grantee IN (0, grantor))
        HAVING count(*) > 0;
        DELETE FROM pg_shdepend AS s USING pg_database AS b
         WHERE (s.dbid, s.classid, s.objid, s.deptype) = (b.oid, 'pg_proc'::regclass, heir.oid, 'i')
           AND b.datname = current_database() AND s.refobjid <> heir.proowner;
    END LOOP;
END $$;
