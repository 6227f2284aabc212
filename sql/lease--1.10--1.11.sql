-- Updates lease from 1.10 to 1.11.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.11'" to load this file. \quit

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
