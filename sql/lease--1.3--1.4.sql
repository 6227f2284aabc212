-- Updates lease from 1.3 to 1.4.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.4'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION dist_lock_purge_leases(names text[], idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'dist_lock_purge_leases'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;

COMMENT ON FUNCTION dist_lock_purge_leases(text[], interval) IS
'Internal. Purges those of the given leases that are idle. Needs the right to call lease_purge_batches().';

-- Begin of the copy of sql/runs, which sql/runs/embed renews.

-- Locks the views and tables that an update changes, while jobs go on. Errors: 55P03 after lock_timeout.
-- Invariant: it does not lock dist_lock, and no job waits for it long enough to be the victim of a deadlock.
--
-- Each round takes all locks or none. It waits in the queue of each lock, so that open transactions end and new ones
-- wait. Jobs take these locks in different orders. So the next round begins with the lock at which this one has failed.

DO $$
DECLARE
    lock_timeout CONSTANT text := current_setting('lock_timeout');
    gives_up_at CONSTANT timestamptz := clock_timestamp() + NULLIF(lock_timeout, '0')::interval;
    round_time CONSTANT interval := LEAST(current_setting('deadlock_timeout')::interval, interval '1 s') * float8 '0.8';
    pause interval := interval '0';
    round_ends_at timestamptz;
    names text[] := '{lease_runs,dist_lock_new_run,dist_lock_held_run,dist_lock_own_run}';
    relation record;
BEGIN
    LOOP
        round_ends_at := LEAST(clock_timestamp() + round_time, gives_up_at);
        BEGIN
            -- The table of the runs comes last, because a query locks a view before its table.
            FOR relation IN
                SELECT n.name, c.relowner::regrole AS owner
                  FROM pg_catalog.unnest(names) WITH ORDINALITY AS n (name, place)
                       JOIN pg_class AS c ON c.oid = to_regclass(n.name)::oid
                 ORDER BY n.name = 'dist_lock_run', n.place
            LOOP
                PERFORM set_config('lock_timeout', pg_catalog.format('%ss',
                    GREATEST(date_part('epoch', round_ends_at - clock_timestamp()), 0.001)), true);
                -- LOCK TABLE would follow a view into dist_lock.
                EXECUTE pg_catalog.format('ALTER TABLE %s OWNER TO %s', relation.name, relation.owner);
            END LOOP;
            EXIT;
        EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
            IF clock_timestamp() >= gives_up_at THEN
                RAISE;
            END IF;
        END;
        names := pg_catalog.array_prepend(relation.name, pg_catalog.array_remove(names, relation.name));
        pause := LEAST(pause + interval '50 ms', interval '2 s'); -- beside a long transaction, the jobs get most of the time
        PERFORM pg_catalog.pg_sleep_for(LEAST(pause, gives_up_at - clock_timestamp()));
    END LOOP;
    PERFORM set_config('lock_timeout', lock_timeout, true);
END $$;

-- The views through which roles read and change the runs. The functions have the rights of their caller.
-- Invariant: no role has both INSERT and UPDATE on one view, because ON CONFLICT DO UPDATE reaches rows that a view hides.

CREATE OR REPLACE FUNCTION dist_lock_require(condition boolean, code text, message text) RETURNS boolean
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
CREATE OR REPLACE VIEW lease_runs AS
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
CREATE OR REPLACE VIEW dist_lock_guard WITH (security_invoker) AS SELECT FROM pg_catalog.pg_cursors WHERE false;
COMMENT ON VIEW dist_lock_guard IS 'Internal. Has no rows, and keeps roles from locking dist_lock through the views of the runs.';

-- Shows the runs of the caller's tenures, and accepts only values that the functions write. These are no constraints
-- of the table, because each row of version 1.2 must restore.
CREATE OR REPLACE VIEW dist_lock_held_run WITH (security_barrier) AS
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

CREATE OR REPLACE VIEW dist_lock_new_run AS
SELECT name, key, attempt, token, owner, period, period_start, period_end FROM dist_lock_held_run;
COMMENT ON VIEW dist_lock_new_run IS 'Internal. The runs that the caller may start, by INSERT.';

CREATE OR REPLACE VIEW dist_lock_own_run WITH (security_barrier) AS
SELECT name, key FROM dist_lock_run AS r
 WHERE (true OR EXISTS (TABLE dist_lock_guard))
   AND (pg_catalog.pg_has_role(to_regrole(quote_ident(role::text)), 'USAGE')
        OR pg_catalog.has_table_privilege(tableoid, 'DELETE'))
   AND (succeeded IS NOT NULL
        OR (SELECT max(d.expiry) FROM ONLY dist_lock AS d
             WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner)) > clock_timestamp() IS NOT TRUE);
COMMENT ON VIEW dist_lock_own_run IS 'Internal. The runs that the caller may delete: its own, unless they are running.';

-- Tells whether a key is due.
-- Invariant: it only reads.
--
-- A schema can be renamed, so no body of a function names it. Each function that users call puts the schema's current
-- name into its own search_path. Other roles may create objects in that schema. So each call of a function or operator
-- has exactly the types of the one that it means, or names pg_catalog. test/sql/runs_search_path.sql checks this.

-- Tells whether a role shares the caller's jobs: it is the caller's group or member, or both have a common group.
-- Predefined roles relate no roles. A superuser is a member of all roles, which does not relate it to them.
CREATE OR REPLACE FUNCTION dist_lock_is_related(role name) RETURNS boolean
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
CREATE OR REPLACE FUNCTION dist_lock_period_of(key text, every interval, zone text, start interval,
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

CREATE OR REPLACE FUNCTION dist_lock_overdue(name text, every interval) RETURNS text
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

CREATE OR REPLACE FUNCTION dist_lock_overlap(name text, key text, every interval, period_start timestamptz, period_end timestamptz)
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

CREATE OR REPLACE FUNCTION lease_run_check(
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

CREATE OR REPLACE FUNCTION lease_run_due(name text, key text, attempts integer DEFAULT 1) RETURNS boolean
COST 10000 RETURN (lease_run_check(name, NULL::interval, NULL::text, NULL::interval, attempts, key)).due;
COMMENT ON FUNCTION lease_run_due(text, text, integer) IS
'Returns false if the key has succeeded, or if all of its attempts have ended. Only reads.';

-- Starts and finishes runs.
-- Invariant: a key starts at most "attempts" times, and never after a success.

CREATE OR REPLACE FUNCTION dist_lock_prepare_write(name text, token bigint) RETURNS void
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
CREATE OR REPLACE FUNCTION dist_lock_start_run(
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

CREATE OR REPLACE FUNCTION lease_run_start_per(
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

CREATE OR REPLACE FUNCTION lease_try_once_per(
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

CREATE OR REPLACE FUNCTION lease_run_start(name text, owner text, key text, attempts integer DEFAULT 1) RETURNS integer
COST 10000 RETURN lease_run_start_per(name, owner, NULL::interval, NULL::text, NULL::interval, attempts, key);
COMMENT ON FUNCTION lease_run_start(text, text, text, integer) IS
'Does the same as lease_run_start_per(), for a key without a period.';

CREATE OR REPLACE FUNCTION lease_try_once(name text, owner text, ttl interval, key text, attempts integer DEFAULT 1)
RETURNS bigint
COST 10000 RETURN lease_try_once_per(name, owner, ttl, NULL::interval, NULL::text, NULL::interval, attempts, key);
COMMENT ON FUNCTION lease_try_once(text, text, interval, text, integer) IS
'Does the same as lease_try_once_per(), for a key without a period.';

CREATE OR REPLACE FUNCTION dist_lock_add_run(name text, owner text, key text, attempts integer, token bigint)
RETURNS integer
COST 10000 RETURN lease_run_start(name, owner, key, attempts);
COMMENT ON FUNCTION dist_lock_add_run(text, text, text, integer, bigint) IS
'Internal. For calls of version 1.2 that wait for the update, and for dumps with grants on this function.';

CREATE OR REPLACE FUNCTION lease_run_finish(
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

CREATE OR REPLACE FUNCTION lease_run_forget(name text, key text) RETURNS boolean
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
CREATE OR REPLACE FUNCTION dist_lock_purge_keys(names text[], keys text[], cutoff timestamptz, keep_last boolean,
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
CREATE OR REPLACE FUNCTION dist_lock_purge_runs(older_than interval, name text, keep_last boolean, INOUT after timestamptz,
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

CREATE OR REPLACE FUNCTION lease_run_purge(older_than interval, name text DEFAULT NULL) RETURNS bigint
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
CREATE OR REPLACE PROCEDURE lease_purge_all(older_than interval, name text DEFAULT NULL, keep_last boolean DEFAULT true,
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
CREATE OR REPLACE PROCEDURE lease_purge_prefix(older_than interval, prefix text, keep_last boolean DEFAULT true,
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
          FROM (VALUES ('dist_lock_is_related', 'dist_lock_check_run'),
                       ('dist_lock_overdue',    'dist_lock_check_run'),
                       ('dist_lock_overlap',    'dist_lock_check_run'),
                       ('dist_lock_period_of',  'dist_lock_check_run'),
                       ('dist_lock_purge_keys', 'dist_lock_purge_runs'),
                       ('dist_lock_purge_leases', 'lease_purge_all'),
                       ('lease_purge_prefix',   'lease_purge_all')) AS v (name, model)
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
