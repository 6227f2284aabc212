-- Updates lease from 1.11 to 1.12.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.12'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION lease_skip_recovery()
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_skip_recovery'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;
COMMENT ON FUNCTION lease_skip_recovery() IS
'Ends the current period of lease.failover_grace in all databases. Returns false if there is none. Safe only after a switchover that has lost no commit.';
REVOKE ALL ON FUNCTION lease_skip_recovery() FROM PUBLIC;

-- The warning about a lost run tells a release from an interruption.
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

    -- The inner ORDER BY selects the primary key. PostgreSQL 19 could otherwise search all runs of the name.
    SELECT * INTO run FROM (SELECT r.attempt, r.token, r.succeeded, r.role, r.period, r.state FROM lease_runs AS r
                             WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C" ORDER BY r.attempt) AS r
     ORDER BY r.succeeded IS TRUE DESC, r.attempt DESC LIMIT 1;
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
        -- A holder that only releases has probably done the job, which more attempts would repeat.
        PERFORM FROM leases AS l
          WHERE l.name = name COLLATE "C" AND l.token = run.token AND l.state <> 'held' AND l.last_end = 'released';
        warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because %s', key, name,
            CASE WHEN FOUND THEN 'lease_run_finish() was not called before the lease was released'
                 ELSE 'its last attempt was interrupted; to retry such a job, raise "attempts"' END);
    END IF;
    IF warning IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = warning;
    END IF;
END $$;

CREATE FUNCTION dist_lock_schedule(
    name text, every interval, zone text, start interval, attempts integer, retry_after interval, within interval,
    owner text, INOUT open_key text, OUT key text, OUT due boolean, OUT seconds double precision, OUT warning text)
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    now CONSTANT pg_catalog.timestamptz := clock_timestamp();
    key_format CONSTANT pg_catalog.text := 'YYYY-MM-DD"T"HH24:MI:SS';
    pause CONSTANT interval := COALESCE(retry_after, LEAST(every / 10, within / 10, '5 min'));
    -- lease_period() changes the key this early, for machines whose clock is ahead. A schedule has only the server's.
    lead CONSTANT interval := LEAST(every / 4, '30 s');
    is_news boolean; -- the caller does not know the outcome of the current key
    sleep interval := interval '55 s'; -- nothing announces lease_run_forget(), a suspend or a changed clock
    delay_reason pg_catalog.text;
    skip_reason pg_catalog.text;
    skipped pg_catalog.record;
    period pg_catalog.record;
    run pg_catalog.record;
    lease pg_catalog.record;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    IF within <= '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'within must be positive';
    ELSIF retry_after < '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'retry_after must not be negative';
    ELSIF retry_after >= LEAST(within, every) AND attempts > 1 THEN
        RAISE invalid_parameter_value USING
            MESSAGE = 'retry_after must be less than the period and within, or no retry could start';
    END IF;
    key := CASE WHEN owner IS NULL THEN lease_period(every, zone, start, now - lead) ELSE open_key END;
    due := false;

    -- Report earlier periods that have ended without a success. The caller then asks again immediately.
    IF open_key < key COLLATE "C" THEN
        SELECT min(p.key) AS key, count(*) AS count INTO skipped
          FROM (SELECT to_char(generate_series(open_key::timestamp, key::timestamp - every, every), key_format) COLLATE "C"
                 LIMIT 1000) AS p (key)
         WHERE (SELECT r.state IN ('succeeded', 'running') FROM lease_runs AS r
                 WHERE r.name = name COLLATE "C" AND r.key = p.key ORDER BY r.attempt DESC LIMIT 1) IS NOT TRUE;
        IF skipped.count > 0 THEN
            period := dist_lock_period_of(skipped.key, every, zone, start);
            SELECT r.key, r.state, r.finished_at INTO run FROM lease_runs AS r
             WHERE r.name = ANY (ARRAY[name COLLATE "C"]) AND r.started_at < period.period_end
             ORDER BY r.name DESC, r.started_at DESC LIMIT 1;
            warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because %s%s', skipped.key, name,
                CASE WHEN run.key = skipped.key THEN 'its period has ended without a successful attempt'
                     WHEN run.state = 'running' OR run.finished_at >= period.period_end
                     THEN pg_catalog.format('the run of key "%s" has outlasted its period', run.key)
                     ELSE 'the lease or the server was unavailable until its period ended' END,
                CASE WHEN skipped.count > 1 THEN pg_catalog.format('; later keys that are skipped: %s%s', skipped.count - 1,
                                                                   CASE skipped.count WHEN 1000 THEN ' or more' END) END);
            open_key := key;
            seconds := 0;
            RETURN;
        END IF;
    END IF;

    -- This call validates the name and the attempts, and knows of more reasons to warn. It also writes them to the server's
    -- log, so it is left out once the caller knows the outcome.
    is_news := (open_key > key COLLATE "C") IS NOT TRUE;
    IF is_news THEN
        warning := (dist_lock_check_run(name, NULL::interval, NULL::text, NULL::interval, attempts, key)).warning;
    END IF;
    period := dist_lock_period_of(key, every, zone, start);
    SELECT * INTO run
      FROM (SELECT r.attempt, r.state, r.period, now - COALESCE(r.finished_at, r.started_at) AS age FROM lease_runs AS r
             WHERE r.name = name COLLATE "C" AND r.key = key COLLATE "C" ORDER BY r.attempt) AS r -- as in dist_lock_check_run()
     ORDER BY r.state = 'succeeded' DESC, r.attempt DESC LIMIT 1;
    SELECT l.state, l.token, l.acquired_at, l.expiry INTO lease FROM leases AS l WHERE l.name = name COLLATE "C";

    -- The first case that applies decides.
    IF run.period <> every OR date_trunc('month', run.period) <> date_trunc('month', every) THEN
        skip_reason := pg_catalog.format('it was recorded with a period of %s', run.period);
    ELSIF run.state = 'running' THEN
        due := owner IS NOT NULL; -- the holder repeats a start whose response was lost
        sleep := LEAST(sleep, LEAST(lease.expiry, period.period_end) - now, GREATEST(pause, '1 s'));
    ELSIF run.state = 'succeeded' THEN
        NULL;
    ELSIF run.attempt >= attempts THEN
        skip_reason := 'it has no attempts left';
    ELSIF now < period.period_start THEN -- summer time has skipped that time of day
        sleep := LEAST(sleep, period.period_start - now);
    ELSIF now - period.period_start >= LEAST(within, period.period_end - period.period_start) THEN
        skip_reason := 'the time that the option within allows has passed';
    ELSIF run.age < pause THEN
        sleep := LEAST(sleep, pause - run.age);
    ELSIF owner IS NOT NULL THEN
        due := true;
    ELSIF lease.state = 'cooling' THEN
        delay_reason := 'the lease is paused by keep';
        sleep := LEAST(sleep, LEAST(lease.expiry, period.period_end) - now);
    ELSIF lease.state = 'held' THEN
        -- A holder that has only just acquired the lease is usually a peer, which is about to start the run.
        IF lease.acquired_at < GREATEST(period.period_start, now - interval '10 s') THEN
            delay_reason := 'the lease is still held';
        END IF;
        sleep := LEAST(sleep, LEAST(lease.expiry, period.period_end) - now, GREATEST(pause, '1 s'),
                       GREATEST(now - lease.acquired_at, '0.1 s'));
    ELSIF lease_recovery_end() IS NOT NULL THEN
        delay_reason := 'the server is recovering from a failover or crash';
        sleep := LEAST('10 s', COALESCE(lease_recovery_end(), now) - now); -- an operator can shorten that time
    ELSE
        due := true;
        -- A run that was still in progress at the end of its period has counted as a success so far.
        SELECT pg_catalog.format('key "%s" of lease "%s" is skipped, because its run was lost after its period', r.key, name)
          INTO warning FROM lease_runs AS r
         WHERE r.name = name COLLATE "C" AND r.token = lease.token AND r.succeeded IS NULL AND r.period_end < lease.expiry
           AND r.key <> key COLLATE "C" AND lease.state = 'expired';
    END IF;

    IF delay_reason IS NOT NULL THEN
        warning := pg_catalog.format('key "%s" of lease "%s" is delayed, because %s', key, name, delay_reason);
    ELSIF skip_reason IS NOT NULL AND is_news AND warning IS NULL THEN
        warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because %s', key, name, skip_reason);
    END IF;
    open_key := CASE WHEN skip_reason IS NOT NULL OR run.state = 'succeeded'
                     THEN to_char(key::timestamp + every, key_format) ELSE key END;
    seconds := date_part('epoch', GREATEST(LEAST(sleep, period.period_end - now), '0'));
END $$;
COMMENT ON FUNCTION dist_lock_schedule(text, interval, text, interval, integer, interval, interval, text, text) IS
'Internal. Tells a library whether a scheduled job is due, or else how long to sleep.';

-- Rights. This part comes last.
SET LOCAL search_path = pg_catalog, pg_temp;

-- An update opens nothing that an administrator has closed. So each new routine gets the rights of an old one, its model.
-- lease_skip_recovery() affects other databases too, so the roles of its model get it only through default privileges.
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
        SELECT n.*, m.oid AS model, m.acl AS model_acl, v.gains
          FROM (VALUES ('dist_lock_schedule',  'lease_run_check', true),
                       ('lease_skip_recovery', 'lease_break',     false)) AS v (name, model, gains)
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
             WHERE heir.gains AND grantee <> heir.proowner
               AND (is_grantable OR grantee NOT IN (SELECT grantee FROM aclexplode(heir.acl)))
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
