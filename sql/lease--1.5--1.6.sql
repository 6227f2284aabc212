-- Updates lease from 1.5 to 1.6.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.6'" to load this file. \quit

-- In these functions, only a hint or a detail has changed.

CREATE OR REPLACE FUNCTION lease_period(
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
            HINT = 'Specify an offset shorter than the period, for example 3 hours for a daily period that begins at 03:00.';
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
    END IF;
    IF warning IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = warning;
    END IF;
END $$;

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
        DETAIL = 'Deleting its runs requires the privileges of the role shown in "lease_runs", '
                 'or the DELETE privilege on "dist_lock_run".';
END $$;

-- Comments

COMMENT ON FUNCTION lease_try(text, text, interval) IS
'Acquires the lease "name" for "owner" if it is available. The lease expires after "ttl". If the owner already holds it, renews it and keeps the token. Never waits for another owner. Returns true if the lease was acquired or renewed.';
COMMENT ON FUNCTION lease_renew(text, text, interval, bigint) IS
'Renews the lease if "owner" holds it, so that it expires "ttl" from now. If "token" is given, it must be the current token. Returns false if the owner does not hold the lease. An expired lease cannot be renewed, even if no other owner has acquired it.';
COMMENT ON FUNCTION lease_release(text, text, interval, bigint) IS
'Releases the lease if "owner" holds it. If "token" is given, it must be the current token. With "keep", the lease stays unavailable until that long after it was acquired. Returns false, and raises a WARNING with the reason, if the owner does not hold the lease.';
COMMENT ON FUNCTION lease_fence(text, bigint) IS
'Raises SQLSTATE LEASE unless "token" is the current token of the lease "name". Once this check has passed, no other session can take over, release or break the lease until this transaction ends. Call it first in the transaction that writes.';
COMMENT ON FUNCTION lease_fenced() IS
'Trigger function with the name of a lease as its argument. Only a transaction that has successfully called lease_fence() for this lease can write to the table.';
COMMENT ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) IS
'Waits up to "wait" (NULL: forever) for the lease "name", and acquires it for "owner". The TTL starts when the lease is acquired. Waiters are served in the order of their calls. Returns the token, or NULL on timeout. If the owner already holds the lease, renews it and returns its token immediately. Pass -1 as "token" to wait until the lease is available again instead, and get a new token. Other input values of "token" have no effect.';
COMMENT ON PROCEDURE lease_acquire_all(text[], text, interval, interval, bigint[]) IS
'Waits up to "wait" (NULL: forever) until all of these leases are available at the same time, and acquires them for "owner". Acquires none of them until then. Returns their tokens in the order of the names, or NULL on timeout.';
COMMENT ON PROCEDURE lease_watch(text, bigint, interval, bigint) IS
'Waits until the current token of the lease "name" differs from "known", for at most "wait" (NULL: forever). Returns the current token, or "known" on timeout. A token of NULL means that the lease has no holder.';
COMMENT ON FUNCTION lease_attach(text, text) IS
'Attaches the lease to this session if "owner" holds it. A background worker, the keeper, then renews the lease with its last TTL, and releases it when the session ends. Returns false if the owner does not hold the lease.';
COMMENT ON FUNCTION lease_detach(text, text) IS
'Undoes lease_attach(), so that the lease expires unless the holder renews it. Returns false if the lease is not attached to this session.';
COMMENT ON FUNCTION lease_set_note(text, text, text, bigint) IS
'Sets the note of the lease "name", a string of at most 1000 bytes, which all roles can read in the view "leases" for as long as "owner" holds the lease. NULL removes the note. Returns false if "owner" does not hold the lease.';
COMMENT ON FUNCTION lease_release_nowait(text, text, interval, bigint) IS
'Like lease_release(), but raises SQLSTATE 55P03 instead of waiting more than 10 ms for a lock, for example for a transaction that has called lease_fence().';
COMMENT ON FUNCTION lease_reopen(text) IS
'Makes a cooling lease (one that was released with "keep") available immediately. Requires the privileges of the role that last held it. Never affects a held lease. Returns false if the lease is not cooling.';
COMMENT ON FUNCTION lease_try_any(text[], text, interval) IS
'Acquires any one of several interchangeable leases. The search starts at a position that depends on a hash of "owner", so the order of the names is not a preference. If the owner already holds one of them, renews that one instead. Returns the name of the lease, or NULL if none is available.';
COMMENT ON FUNCTION lease_try_all(text[], text, interval) IS
'Acquires either all of these leases or none of them. Leases that the owner already holds are renewed. Returns their tokens in the order of the names, or NULL if one of the leases is not available.';
COMMENT ON FUNCTION lease_release_all(text) IS
'Releases all leases that "owner" holds, and returns their names. Skips leases that the calling role lacks the privileges to release.';
COMMENT ON FUNCTION lease_try_each(text[], text[], interval[]) IS
'Batch form of lease_try(), with one owner and TTL per name. Never waits for a locked lease. Returns one result per name: the token if the owner now holds the lease, 0 if the lease is unavailable, or NULL if it was skipped and needs a separate call of lease_try().';
COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Batch form of lease_renew(), with one owner, TTL and token per name. Never waits for a locked row. Returns one result per name: true if the lease was renewed, false if the owner does not hold it, or NULL if it was skipped because its row is locked or the TTL is invalid.';
COMMENT ON FUNCTION lease_release_each(text[], text[], interval[]) IS
'Batch form of lease_release(), with one owner and "keep" per name. Never waits for a locked lease. Returns one result per name: 1 if the lease was released, 0 if the owner does not hold it, or NULL if it was skipped and needs a separate call of lease_release().';
COMMENT ON FUNCTION lease_break(text) IS
'Forcibly releases the lease "name", whoever holds it, or makes it available if it is cooling (released with "keep"). Waits for open transactions that have called lease_fence() on it. Returns false if the lease is neither held nor cooling.';
COMMENT ON PROCEDURE lease_purge_batches(interval, bigint) IS
'Deletes the rows of leases that have had no holder for at least "idle", as lease_purge does, but commits after each batch of a few hundred rows. Returns the number of deleted rows.';
COMMENT ON FUNCTION dist_lock_purge_leases(text[], interval) IS
'Internal. Purges those of the given leases that are idle. Requires the EXECUTE privilege on lease_purge_batches().';
COMMENT ON SEQUENCE dist_lock_recovery IS
'Internal. Detects a crash, failover or restore, which resets this unlogged sequence. Otherwise holds a time in microseconds since 2000: if positive, when a session checked for a recovery, and if negative, when the recovery period ends.';
COMMENT ON COLUMN lease_waiters.kind IS
'What the session is doing. acquire: waiting in the queue. watch: waiting for a change. fence: has called lease_fence(), or is waiting in that call. busy: has an uncommitted acquisition, renewal, release or break.';
COMMENT ON COLUMN lease_waiters.position IS 'Position in the queue, starting at 1; NULL unless kind is acquire.';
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
COMMENT ON COLUMN leases.session_pid IS 'Process ID of the session that the lease is attached to, if any.';
COMMENT ON COLUMN leases.waiters IS 'How many sessions are queued for the lease.';
COMMENT ON COLUMN leases.grants IS 'How many times the lease was acquired.';
COMMENT ON COLUMN leases.takeovers IS
'How many times the lease was acquired after its previous holder had let it expire.';
COMMENT ON COLUMN leases.min_margin IS
'Shortest time to expiry at any renewal since the lease was last acquired; NULL before the first renewal. Use it to choose the TTL.';
COMMENT ON COLUMN leases.last_owner IS
'Most recent owner that is recorded as having released or lost the lease. Visible to the same roles as owner.';
COMMENT ON COLUMN leases.last_end IS 'How last_owner stopped holding the lease: released, expired or broken.';
COMMENT ON FUNCTION lease_recovery_end() IS
'Returns the time at which the server will grant leases again after a crash, failover or restore, or NULL if it is granting them now.';
COMMENT ON VIEW lease_recovery IS
'Has one row while the server grants no leases after a crash, failover or restore, and is empty otherwise.';
COMMENT ON FUNCTION dist_lock_is_related(name) IS
'Internal. Tells whether a role and the caller are related by role membership, and so are expected to share jobs.';
COMMENT ON FUNCTION lease_run_check(text, interval, text, interval, integer, text) IS
'Returns the key of the current period, or "key" if given, and whether the job is due for it. If "every" is NULL, "key" can be any string. Fails if the key was recorded with a different period length. Writes nothing.';
COMMENT ON FUNCTION lease_run_due(text, text, integer) IS
'Tells whether the job still has to run for "key". Returns false if a run has succeeded, or if all allowed attempts have ended. Writes nothing.';
COMMENT ON FUNCTION lease_period(interval, text, interval, timestamptz) IS
'Returns the beginning of the period that contains "at", as a string that identifies the runs of that period. Periods of up to an hour use UTC, and longer ones use the local time in "zone". "start" shifts the boundaries: with 2 hours, a day begins at 02:00.';
COMMENT ON FUNCTION dist_lock_purge_keys(text[], text[], timestamptz, boolean) IS
'Internal. Deletes the runs of the given keys, except for keys that are recent or still needed.';
COMMENT ON FUNCTION lease_run_purge(interval, text) IS
'Deletes the runs of each key whose runs are all older than "older_than", for one lease or for all leases. Keeps the runs of periods that have not ended, the last success of each lease, and runs that the caller may not delete. Returns the number of deleted runs.';
COMMENT ON PROCEDURE lease_purge_all(interval, text, boolean, bigint, bigint) IS
'Purges leases like lease_purge_batches() and runs like lease_run_purge(), committing after each batch. With "name", purges only the runs of this lease. Unless "keep_last" is true, also deletes the last success of a lease whose runs are all older than "older_than".';
COMMENT ON FUNCTION dist_lock_prepare_write(text, bigint) IS
'Internal. Checks that the acquisition is visible in the snapshot, and makes this transaction commit synchronously.';
COMMENT ON FUNCTION dist_lock_start_run(text, text, bigint, interval, text, interval, integer, text) IS
'Internal. Records the start of a run.';
COMMENT ON FUNCTION lease_run_start_per(text, text, interval, text, interval, integer, text) IS
'Records the start of a run for the current period, or for "key". "owner" must hold the lease. Returns the number of the attempt, or NULL if the key has succeeded or its attempts are used up. A repeated call returns the same number.';
COMMENT ON FUNCTION lease_try_once_per(text, text, interval, interval, text, interval, integer, text) IS
'Acquires the lease and records the start of a run for the current period, or for "key". Returns the token, or NULL if the lease is not available or the key is not due. Writes nothing for a key that is not due.';
COMMENT ON FUNCTION dist_lock_add_run(text, text, text, integer, bigint) IS
'Internal. Kept for calls of version 1.2 that are in progress during an update, and for dumps that grant privileges on this function.';
COMMENT ON FUNCTION lease_run_finish(text, bigint, boolean, text) IS
'Checks "token" with lease_fence(), and records the outcome of the run that was started with it, including the first 1000 characters of "detail". Fails if the token has no unfinished run.';
COMMENT ON VIEW lease_runs IS 'One row for each run of a job, with its outcome.';

-- Commenting on a table waits for VACUUM and REINDEX, which normally delays no job. But an update that started before
-- version 1.4 has already locked the views of the runs, so it skips these comments instead of keeping jobs blocked.
DO $$
DECLARE
    lock_timeout CONSTANT text := pg_catalog.current_setting('lock_timeout');
    command text;
BEGIN
    PERFORM FROM pg_catalog.pg_locks
      WHERE pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()
        AND relation OPERATOR(pg_catalog.=) 'lease_runs'::regclass
        AND mode OPERATOR(pg_catalog.=) 'AccessExclusiveLock';
    IF FOUND THEN
        SET LOCAL lock_timeout TO '200ms';
    END IF;

    COMMENT ON COLUMN dist_lock.owner IS 'Current or most recent holder; NULL once the lease was released or broken.';
    COMMENT ON COLUMN dist_lock.expiry IS
    'When the lease expires or, after a release with "keep", becomes available again. NULL means that it is available.';
    COMMENT ON COLUMN dist_lock.token IS 'Fencing token of the latest acquisition. Each acquisition gets a higher token.';
    COMMENT ON COLUMN dist_lock.granted_to IS
    'Role that last acquired the lease. If NULL, as in a manually inserted row, the lease is not restricted to a role.';
    COMMENT ON COLUMN dist_lock.acquired_at IS 'When the lease was last acquired.';
    COMMENT ON COLUMN dist_lock.renewed_at IS 'When the lease was last acquired or renewed.';
    COMMENT ON COLUMN dist_lock.ttl IS 'Time to live that the last acquisition or renewal asked for.';
    COMMENT ON COLUMN dist_lock.session_pid IS 'Process ID of the session that the lease is attached to, if any.';
    COMMENT ON COLUMN dist_lock.grants IS 'How many times the lease was acquired.';
    COMMENT ON COLUMN dist_lock.takeovers IS
    'How many times the lease was acquired after its previous holder had let it expire.';
    COMMENT ON COLUMN dist_lock.min_margin IS
    'Shortest time to expiry at any renewal since the lease was last acquired; NULL before the first renewal. Use it to choose the TTL.';
    COMMENT ON COLUMN dist_lock.last_owner IS 'Most recent owner that is recorded as having released or lost the lease.';
    COMMENT ON COLUMN dist_lock.last_end IS 'How last_owner stopped holding the lease: released, expired or broken.';
    COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note(). The view "leases" shows those of current holders.';
    COMMENT ON COLUMN dist_lock_note.token IS 'Fencing token of the holder that set the note.';
    COMMENT ON TABLE dist_lock_run IS 'One row for each run of a job. Read it through the view "lease_runs".';
    FOR command IN
        SELECT pg_catalog.format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, c.column2)
          FROM (VALUES ('key', 'Identifies the work that should succeed only once, such as the period of a scheduled job.'),
                       ('token', 'Fencing token with which the run was started.'),
                       ('owner', 'Owner that held the lease for this run.'),
                       ('state', 'running, succeeded, failed, or lost if the owner stopped holding the lease before an outcome was recorded.')) AS c
               JOIN pg_attribute ON attname OPERATOR(pg_catalog.=) c.column1
         WHERE attrelid OPERATOR(pg_catalog.=)
               ANY ('{dist_lock_run, lease_runs, dist_lock_held_run, dist_lock_new_run, dist_lock_own_run}'::regclass[]::oid[])
    LOOP
        EXECUTE command;
    END LOOP;

    PERFORM pg_catalog.set_config('lock_timeout', lock_timeout, true);
EXCEPTION WHEN lock_not_available THEN
    RAISE WARNING 'the tables of extension "lease" keep their old comments'
        USING DETAIL := 'A command such as VACUUM has locked them. The rest of the update is complete, and no action is needed.';
END $$;
