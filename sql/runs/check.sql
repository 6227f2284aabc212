-- Tells whether a key is due.
-- Invariant: it only reads.
--
-- A schema can be renamed, so no body of a function names it. Each function that users call puts the schema's current
-- name into its own search_path. Other roles may create objects in that schema. So each call of a function or operator
-- has exactly the types of the one that it means, or names pg_catalog. test/sql/runs_search_path.sql checks this.

-- Returns the results of lease_run_check(), and the last attempt. `unfinished` is its token, if it has no outcome.
CREATE OR REPLACE FUNCTION dist_lock_check_run(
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
        current_key := lease_period(every, zone, start, clock_timestamp());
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
    succeeded := run.succeeded IS TRUE;
    attempt := COALESCE(run.attempt, 0);
    due := NOT succeeded AND (attempt < attempts OR run.state = 'running');

    -- As intervals, a month equals 30 days.
    IF run.period <> every OR date_trunc('month', run.period) <> date_trunc('month', every) THEN
        RAISE invalid_parameter_value USING
            MESSAGE = pg_catalog.format('key "%s" of lease "%s" was recorded with a period of %s, not %s',
                                        key, name, run.period, justify_hours(every)),
            DETAIL = 'Periods of different lengths have the same key if they begin at the same time.',
            HINT = 'Give each schedule its own lease name. If the schedule has changed, wait for the next period, '
                   'or forget this key.';
    END IF;
    IF NOT due THEN
        IF run.role <> current_user THEN
            -- A superuser has the privileges of all roles, which does not relate it to them.
            PERFORM FROM pg_roles AS caller, pg_roles AS other
              WHERE caller.rolname = current_user AND other.rolname = run.role
                AND (pg_catalog.pg_has_role(other.oid, caller.oid, 'USAGE')
                     OR (pg_catalog.pg_has_role(caller.oid, other.oid, 'USAGE') AND NOT caller.rolsuper));
            IF NOT FOUND THEN
                warning := pg_catalog.format('key "%s" of lease "%s" is skipped, because the unrelated role "%s" %s',
                    key, name, run.role, CASE WHEN succeeded THEN 'recorded its success' ELSE 'used its last attempt' END);
                RAISE WARNING USING MESSAGE = warning;
            END IF;
        END IF;
        RETURN;
    END IF;
    unfinished := CASE WHEN run.succeeded IS NULL THEN run.token END;
    IF every IS NULL THEN
        RETURN;
    END IF;

    IF key <> current_key THEN
        IF key <> lease_period(every, 'UTC'::text, start, key::timestamp AT TIME ZONE 'UTC') THEN
            RAISE invalid_parameter_value USING MESSAGE = pg_catalog.format('key "%s" is not the beginning of a period', key),
                HINT = pg_catalog.format('The key of the current period is "%s".', current_key);
        END IF;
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

    SELECT pg_catalog.format('the run of key "%s" of lease "%s" has lasted for %s, which is two periods or more',
                             r.key, r.name, date_trunc('second', clock_timestamp() - r.started_at))
      INTO warning
      FROM (SELECT l.name, l.key, l.started_at, l.state, COALESCE(l.period, every) AS period FROM lease_runs AS l
             WHERE l.name = name COLLATE "C" AND l.succeeded IS NULL ORDER BY l.token DESC LIMIT 1) AS r
     WHERE r.state = 'running' AND clock_timestamp() - r.started_at >= GREATEST(r.period + r.period, interval '1 h');
    IF FOUND THEN
        RAISE WARNING USING MESSAGE = warning;
    END IF;

    SELECT pg_catalog.format('key "%s" of lease "%s" runs although key "%s" has succeeded, whose period overlaps it',
                             key, name, r.key)
      INTO overlap FROM lease_runs AS r
     WHERE r.name = name COLLATE "C" AND r.started_at > period_start - every - interval '3 h' AND r.succeeded
       AND r.period = every AND r.period_start < period_end AND r.period_end > period_start
     ORDER BY r.started_at DESC LIMIT 1;
END $$;
COMMENT ON FUNCTION dist_lock_check_run(text, interval, text, interval, integer, text) IS
'Internal. Tells whether a key is due.';

CREATE OR REPLACE FUNCTION lease_run_check(
    name text, every interval, zone text DEFAULT NULL, start interval DEFAULT '0', attempts integer DEFAULT 1,
    INOUT key text DEFAULT NULL,
    OUT due boolean, OUT succeeded boolean, OUT period_start timestamptz, OUT warning text, OUT overlap text)
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    PERFORM @set_search_path@;
    SELECT c.key, c.due, c.succeeded, c.period_start, c.warning, c.overlap
      INTO key, due, succeeded, period_start, warning, overlap
      FROM dist_lock_check_run(name, every, zone, start, attempts, key) AS c;
END $$;
COMMENT ON FUNCTION lease_run_check(text, interval, text, interval, integer, text) IS
'Returns the key of the current period, unless "key" is given, and whether the key is due. Without "every", "key" is any text. Fails if the key was recorded with another length of period. Only reads.';

CREATE OR REPLACE FUNCTION lease_run_due(name text, key text, attempts integer DEFAULT 1) RETURNS boolean
COST 10000 RETURN (lease_run_check(name, NULL::interval, NULL::text, NULL::interval, attempts, key)).due;
COMMENT ON FUNCTION lease_run_due(text, text, integer) IS
'Returns false if the key has succeeded, or if all of its attempts have ended. Only reads.';
