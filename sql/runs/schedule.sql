-- Decides what a process that runs a job on a schedule does next. clients/statements.sql describes the loop around it.
-- Invariant: it writes no lease or run, and its cost does not grow with the job's history.
--
-- "retry_after" and "within" have the same meaning as the options of leasectl.
--
-- "open_key" is the earliest key whose outcome the caller does not know yet, or NULL in its first call. With it, each
-- caller is warned of a skipped period exactly once, even if it was busy for all of that period.
--
-- With "owner", who holds the lease, the function only tells whether "open_key" is still due.
CREATE OR REPLACE FUNCTION dist_lock_schedule(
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
    PERFORM @set_search_path@;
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
