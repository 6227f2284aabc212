-- Installs or upgrades lease in PL/pgSQL, for servers that cannot load the extension. The owner of the database runs
-- this file with psql, in a web console or as a migration. It is one statement, and leaves all settings as they were.
--
-- sql/hosted/generate makes lease-hosted-plain.sql from sql/hosted/all.sql. Edit the parts in that folder.

-- +migrate Up
-- +migrate StatementBegin
DO $script$
DECLARE
    script_version CONSTANT integer[] := '{1,4}';
    installed integer[];            -- the version before this run, or NULL
    is_current boolean := false;    -- this version is installed, and has all its objects
    target pg_catalog.regnamespace; -- the schema for the names that users call
    old_objects pg_catalog.text[];  -- the objects that exist before this run, and keep their rights
    last_old_token bigint;          -- of an installation whose table was dropped
    chosen_schema CONSTANT pg_catalog.name := pg_catalog.current_schema();
    settings CONSTANT pg_catalog.jsonb := (
        SELECT pg_catalog.jsonb_object_agg(s, pg_catalog.current_setting(s, true))
          FROM pg_catalog.unnest(ARRAY['search_path', 'lock_timeout', 'role', 'client_min_messages',
                                       'quote_all_identifiers', 'citus.enable_ddl_propagation']) AS s);
BEGIN
-- Checks the server, finds an earlier installation, and chooses the schema for the names that users call. All other
-- objects go into the schema lease_internal.
-- Invariant: the script runs no function of an installation with more rights than the owner of that installation has.

SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL quote_all_identifiers = off; -- the search_path of lease_try identifies an installation
PERFORM set_config('client_min_messages', 'warning', true) WHERE settings ->> 'client_min_messages' <> 'error';

IF current_setting('server_version_num')::integer < 150000 THEN
    RAISE feature_not_supported USING MESSAGE = 'lease needs PostgreSQL 15 or later';
ELSIF EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') THEN
    RAISE duplicate_object USING MESSAGE = 'the database already has the extension "lease"',
        HINT = 'To replace it and keep the leases, run move-to-hosted.sql.';
ELSIF to_regclass('pg_catalog.pg_dist_local_group') IS NOT NULL THEN
    IF EXISTS (SELECT FROM pg_dist_local_group WHERE groupid <> 0) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'cannot use leases on a Citus worker',
            HINT = 'Run the script on the coordinator.';
    END IF;
    SET LOCAL citus.enable_ddl_propagation = off;
END IF;

PERFORM pg_advisory_xact_lock(19525, 0); -- several instances of an application may run the script at the same time
SET LOCAL lock_timeout = '2s';           -- calls wait behind the script's other locks

DECLARE
    owner_role pg_catalog.name := (SELECT pg_get_userbyid(nspowner) FROM pg_namespace WHERE nspname = 'lease_internal');
BEGIN
    IF owner_role <> current_user THEN
        IF current_setting('is_superuser') = 'on' OR NOT pg_has_role(owner_role, 'MEMBER') THEN
            RAISE insufficient_privilege USING MESSAGE = 'schema "lease_internal" belongs to another role',
                HINT = format('Run the script as role "%s".', owner_role);
        END IF;
        PERFORM set_config('role', owner_role, true);
    END IF;
END;

IF to_regproc('lease_internal.public_routines') IS NOT NULL THEN
    installed := '{1,1}';
    IF to_regproc('lease_internal.script_version') IS NOT NULL THEN
        installed := string_to_array(lease_internal.script_version(), '.');
    END IF;
    IF installed > script_version THEN
        RAISE object_not_in_prerequisite_state USING
            MESSAGE = format('the database has lease %s, which is newer than this script',
                             array_to_string(installed, '.')),
            HINT = 'Use the scripts of the installed version.';
    END IF;
    target := (SELECT pronamespace FROM pg_proc
                WHERE proname = 'lease_try' AND pg_get_userbyid(proowner) = current_user
                  AND 'search_path=lease_internal, pg_temp' = ANY (proconfig));
    old_objects := ARRAY(
        SELECT proname FROM pg_proc WHERE oid IN (SELECT lease_internal.public_routines(target))
        UNION ALL
        SELECT relname FROM pg_class WHERE oid IN (SELECT lease_internal.public_relations(target)));

    IF to_regclass('lease_internal.lease_row') IS NULL THEN -- dist_lock was dropped, for example with its schema
        last_old_token := GREATEST((SELECT max(last_token) FROM lease_internal.gate),
                                   (SELECT max(token) FROM lease_internal.purged));
        DROP SCHEMA lease_internal CASCADE;
        installed := NULL;
    ELSE
        old_objects := old_objects || ARRAY['lease_internal']
            || ARRAY(SELECT oid::regclass::text FROM pg_class WHERE relnamespace = to_regnamespace('lease_internal'));
        IF installed = script_version THEN
            is_current := ARRAY(SELECT name FROM lease_internal.public_names()) <@ old_objects;
        END IF;
    END IF;
END IF;

DECLARE
    chosen pg_catalog.regnamespace := (SELECT oid FROM pg_namespace
                                        WHERE nspname = chosen_schema AND oid <> pg_my_temp_schema());
BEGIN
    target := COALESCE(target, chosen);
    IF target IS NULL THEN
        RAISE invalid_schema_name USING MESSAGE = 'no schema has been selected to create in';
    ELSIF target <> chosen THEN
        RAISE WARNING 'lease stays in schema %, and is not installed in schema %', target, chosen USING
            DETAIL = 'A database has one installation. Running holders could not renew their leases after a move.',
            HINT = 'To change the schema, stop the jobs, and run remove-hosted.sql before this script.';
    END IF;
END;


-- New definitions lock the views, and so would delay running jobs.
IF NOT is_current THEN
-- Creates the schema lease_internal, and records the version.
-- Invariant: no script of an older version changes this installation.

IF installed IS NULL THEN
    CREATE SCHEMA lease_internal;
END IF;
-- leasectl reads the comment, which needs no rights.
EXECUTE format($$
    CREATE OR REPLACE FUNCTION lease_internal.script_version() RETURNS text IMMUTABLE RETURN '%1$s';
    COMMENT ON SCHEMA lease_internal IS 'Used by lease_try() and the other functions of lease-hosted.sql. Version %1$s.'
$$, array_to_string(script_version, '.'));

-- The scripts of version 1.1 compare no versions, but each of them calls this function first.
CREATE OR REPLACE FUNCTION lease_internal.public_schema() RETURNS regnamespace
LANGUAGE plpgsql AS $$
BEGIN
    RAISE object_not_in_prerequisite_state USING
        MESSAGE = format('the database has lease %s, which is newer than this script', lease_internal.script_version()),
        HINT = 'Use the scripts of the installed version.';
END $$;

-- Lists the routines, tables and views that users see.
-- Invariant: the script adopts no object that it did not create.

-- `privileges` is what an application gets, and NULL for the objects of administrators. If an upgrade adds the object,
-- only the roles that may use `model` get these privileges. So a new object opens nothing that was closed.
-- A model stands before the objects that follow it.
CREATE OR REPLACE FUNCTION lease_internal.public_names() RETURNS TABLE (name text, privileges text, model text)
LANGUAGE sql IMMUTABLE AS $$
    VALUES ('dist_lock', NULL, NULL),
           ('dist_lock_note', 'SELECT', 'lease_activity'),
           ('leases', 'SELECT', 'lease_activity'),
           ('lease_recovery', 'SELECT', 'lease_activity'),
           ('lease_waiters', 'SELECT', 'lease_activity'),
           ('lease_acquire', 'EXECUTE', NULL),
           ('lease_acquire_all', 'EXECUTE', NULL),
           ('lease_activity', 'EXECUTE', NULL),
           ('lease_attach', 'EXECUTE', NULL),
           ('lease_break', NULL, NULL),
           ('lease_detach', 'EXECUTE', NULL),
           ('lease_fence', 'EXECUTE', NULL),
           ('lease_fenced', 'EXECUTE', NULL),
           ('lease_hand_over', 'EXECUTE', NULL),
           ('lease_purge', NULL, NULL),
           ('lease_purge_batches', NULL, NULL),
           ('lease_recovery_end', 'EXECUTE', NULL),
           ('lease_release', 'EXECUTE', NULL),
           ('lease_release_all', 'EXECUTE', NULL),
           ('lease_release_each', 'EXECUTE', 'lease_release'),
           ('lease_release_nowait', 'EXECUTE', 'lease_release'),
           ('lease_renew', 'EXECUTE', NULL),
           ('lease_renew_all', 'EXECUTE', NULL),
           ('lease_renew_each', 'EXECUTE', 'lease_renew'),
           ('lease_reopen', 'EXECUTE', NULL),
           ('lease_set_note', 'EXECUTE', NULL),
           ('lease_token', 'EXECUTE', NULL),
           ('lease_try', 'EXECUTE', NULL),
           ('lease_try_all', 'EXECUTE', NULL),
           ('lease_try_any', 'EXECUTE', NULL),
           ('lease_try_each', 'EXECUTE', 'lease_try'),
           ('lease_watch', 'EXECUTE', NULL),
           -- runs
           ('dist_lock_run', NULL, 'dist_lock'),
           ('dist_lock_guard', NULL, NULL),
           ('dist_lock_held_run', 'SELECT, UPDATE', 'lease_try'),
           ('dist_lock_own_run', 'SELECT, DELETE', 'lease_try'),
           ('lease_runs', 'SELECT', 'leases'),
           ('dist_lock_require', 'EXECUTE', 'leases'),
           ('lease_period', 'EXECUTE', 'leases'),
           ('lease_run_due', 'EXECUTE', 'leases'),
           ('dist_lock_add_run', 'EXECUTE', 'lease_try'),
           ('dist_lock_prepare_write', 'EXECUTE', 'lease_try'),
           ('lease_run_finish', 'EXECUTE', 'lease_try'),
           ('lease_run_forget', 'EXECUTE', 'lease_try'),
           ('lease_run_purge', 'EXECUTE', 'lease_try'),
           ('lease_run_start', 'EXECUTE', 'lease_try'),
           ('lease_try_once', 'EXECUTE', 'lease_try'),
           ('dist_lock_check_run', 'EXECUTE', 'lease_run_due'),
           ('dist_lock_is_related', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_overdue', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_overlap', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_period_of', 'EXECUTE', 'dist_lock_check_run'),
           ('dist_lock_new_run', 'INSERT', 'dist_lock_add_run'),
           ('dist_lock_purge_runs', 'EXECUTE', 'lease_run_purge'),
           ('dist_lock_purge_keys', 'EXECUTE', 'dist_lock_purge_runs'),
           ('dist_lock_start_run', 'EXECUTE', 'dist_lock_add_run'),
           ('lease_purge_all', 'EXECUTE', 'lease_run_purge'),
           ('dist_lock_purge_leases', 'EXECUTE', 'lease_purge_all'),
           ('lease_purge_prefix', 'EXECUTE', 'lease_purge_all'),
           ('lease_run_check', 'EXECUTE', 'lease_run_due'),
           ('lease_run_start_per', 'EXECUTE', 'lease_run_start'),
           ('lease_try_once_per', 'EXECUTE', 'lease_try_once')
$$;

-- Returns the routines of this schema that have one of these names. Each version has this function and the next.
CREATE OR REPLACE FUNCTION lease_internal.public_routines(schema regnamespace) RETURNS SETOF regprocedure
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_proc WHERE pronamespace = schema AND proname IN (SELECT name FROM lease_internal.public_names())
$$;

CREATE OR REPLACE FUNCTION lease_internal.public_relations(schema regnamespace) RETURNS SETOF regclass
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_class WHERE relnamespace = schema AND relname IN (SELECT name FROM lease_internal.public_names())
$$;

-- Returns all objects of an installation in this schema, as GRANT names them. `name` is NULL for internal objects.
CREATE OR REPLACE FUNCTION lease_internal.objects(schema regnamespace)
RETURNS TABLE (kind text, object text, name text, owner oid, acl aclitem[])
LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT 'SCHEMA', nspname::text, NULL, nspowner, nspacl FROM pg_namespace WHERE nspname = 'lease_internal'
    UNION ALL
    SELECT 'TABLE', oid::regclass::text, CASE WHEN relnamespace = schema THEN relname::text END, relowner, relacl
      FROM pg_class
     WHERE relnamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_relations(schema))
    UNION ALL
    SELECT 'ROUTINE', oid::regprocedure::text, CASE WHEN pronamespace = schema THEN proname::text END, proowner,
           COALESCE(proacl, acldefault('f', proowner))
      FROM pg_proc
     WHERE pronamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_routines(schema))
$$;

DECLARE
    found_object pg_catalog.text;
BEGIN
    SELECT object INTO found_object FROM lease_internal.objects(target)
     WHERE name IS NOT NULL AND (name = ANY (old_objects) AND pg_get_userbyid(owner) = current_user) IS NOT TRUE;
    IF FOUND THEN
        RAISE duplicate_object USING MESSAGE = format('%s already exists', found_object),
            HINT = 'Rename it, or put another schema first in "search_path".';
    END IF;
END;

PERFORM set_config('search_path', target::text || ', pg_temp', true);

SET LOCAL lock_timeout = '10s'; -- for all rounds together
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
    names text[] := '{lease_runs,lease_recovery,leases,lease_waiters,dist_lock_new_run,dist_lock_held_run,dist_lock_own_run,dist_lock_run,lease_internal.timeline}';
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

SET LOCAL lock_timeout = '2s';
-- Adds the columns that the runs of version 1.2 lack.
-- Invariant: it does not rewrite the table.

ALTER TABLE IF EXISTS dist_lock_run
    ADD COLUMN IF NOT EXISTS period interval,
    ADD COLUMN IF NOT EXISTS period_start timestamptz,
    ADD COLUMN IF NOT EXISTS period_end timestamptz;

-- The table of runs.
-- Invariant: a tenure has at most one unfinished run.

CREATE TABLE IF NOT EXISTS dist_lock_run (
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
CREATE UNIQUE INDEX IF NOT EXISTS dist_lock_run_unfinished ON dist_lock_run (name, token) WHERE succeeded IS NULL;
-- With these, lists and metrics read only recent runs, and a purge reads only old runs.
CREATE INDEX IF NOT EXISTS dist_lock_run_started ON dist_lock_run (started_at);
-- Only a query with a condition on started_at can use this one. The planner could otherwise search it for a key.
-- To find the last run of a name, a query says "name = ANY (ARRAY[..]) .. ORDER BY name DESC, started_at DESC". Only this
-- index has that order. With "name = ..", the planner may walk the other index, through the runs of all names.
CREATE INDEX IF NOT EXISTS dist_lock_run_name_started ON dist_lock_run (name, started_at) WHERE started_at IS NOT NULL;
COMMENT ON TABLE dist_lock_run IS 'One row for each attempt at a key. Read it through the view "lease_runs".';

-- Creates the tables, and upgrades those of an earlier version.
-- Invariant: dist_lock and dist_lock_note are defined as in the extension, which has the reasons for their options.

IF installed IS NULL THEN
    CREATE TABLE IF NOT EXISTS dist_lock (
        name          text COLLATE "C" PRIMARY KEY CHECK (pg_catalog.octet_length(name) BETWEEN 1 AND 255),
        owner         text COLLATE "C" CHECK (pg_catalog.octet_length(owner) BETWEEN 1 AND 255),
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
        last_end      text COLLATE "C"
    ) WITH (fillfactor = 40, autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000,
            vacuum_truncate = off);
    COMMENT ON TABLE dist_lock IS 'One row for each lease. Use lease_try() and the view "leases".';

    CREATE TABLE IF NOT EXISTS dist_lock_note (name text COLLATE "C", token bigint, note text, PRIMARY KEY (name, token));
    COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note().';

    -- The functions reach both tables through views. So their search_path needs no schema in which other roles may
    -- create objects.
    CREATE VIEW lease_internal.lease_row AS SELECT * FROM ONLY dist_lock;
    CREATE VIEW lease_internal.note_row AS SELECT * FROM ONLY dist_lock_note;

    -- Each start and end of a tenure writes this row, but no renewal: see gate.sql.
    CREATE TABLE lease_internal.gate (
        name       text COLLATE "C" PRIMARY KEY,
        last_token bigint NOT NULL DEFAULT 0,
        handed_to  uuid, -- the ticket of the waiting call for which a holder has begun the last tenure
        secret     uuid NOT NULL DEFAULT pg_catalog.gen_random_uuid()
    ) WITH (fillfactor = 40, vacuum_truncate = off);

    -- The largest token in this table is not smaller than that of any purged lease.
    CREATE TABLE lease_internal.purged (
        token bigint,
        id    uuid DEFAULT pg_catalog.gen_random_uuid(),
        PRIMARY KEY (token, id)
    ) WITH (vacuum_truncate = off);
    INSERT INTO lease_internal.purged SELECT last_old_token WHERE last_old_token IS NOT NULL;

    CREATE UNLOGGED TABLE lease_internal.queue (
        ticket  uuid PRIMARY KEY,
        name    text COLLATE "C" NOT NULL,
        pid     integer NOT NULL,
        since   timestamptz NOT NULL,
        seen_at timestamptz NOT NULL,
        owner   text COLLATE "C", -- NULL for a call that waits for several leases
        role    text COLLATE "C" NOT NULL,
        ttl     interval NOT NULL
    ) WITH (fillfactor = 40, vacuum_truncate = off);
    CREATE INDEX ON lease_internal.queue (name, since);
    -- A call that could not delete its row loses its place after three seconds, also if the clock is set back.
    CREATE VIEW lease_internal.confirmed_place AS
    SELECT * FROM lease_internal.queue
     WHERE seen_at BETWEEN clock_timestamp() - interval '3 s' AND clock_timestamp() + interval '3 s';
END IF;

-- The gate of version 1.1 is a row lock, which a new grant cannot see. Each call of that version reads lease_row before
-- it takes a gate, so the lock waits for all its fences and grants. A call that waits behind the lock continues in its
-- old function, and calls the new helpers. So these keep their names, arguments and results.
IF installed OPERATOR(pg_catalog.=) '{1,1}' THEN
    LOCK TABLE lease_internal.lease_row;
    DROP TABLE lease_internal.entrance;
    DROP FUNCTION lease_internal.create_gate, lease_internal.try_create_gate, lease_internal.signature,
                  lease_internal.write_row, lease_internal.with_tenure, lease_internal.with_next_owner,
                  lease_internal.purge_lease;
END IF;

IF installed IS NULL OR installed OPERATOR(pg_catalog.<) '{1,2}' THEN
    -- Returns the schema of the public objects. It returns a table, so that the planner puts it inline.
    CREATE FUNCTION lease_internal.home() RETURNS TABLE (schema oid) STABLE
    RETURN (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = 'dist_lock'::regclass::oid);

    -- The seed is random, so that no list of names with the same gate exists.
    EXECUTE pg_catalog.format('CREATE FUNCTION lease_internal.seed() RETURNS bigint IMMUTABLE RETURN bigint %L',
                              pg_catalog.uuid_hash_extended(pg_catalog.gen_random_uuid(), 0));

    -- See settings.sql. Several calls may note a new timeline, and none of them must wait for another.
    CREATE FUNCTION lease_internal.max_ttl() RETURNS interval STABLE RETURN interval '0';
    CREATE FUNCTION lease_internal.recovery_grace() RETURNS interval STABLE RETURN interval '0';
    CREATE TABLE lease_internal.timeline (name text COLLATE "C" NOT NULL, grants_from timestamptz NOT NULL);
END IF;

IF installed IS NULL OR installed OPERATOR(pg_catalog.<) '{1,4}' THEN
    -- Replication needs a primary key. With the random `id`, no INSERT waits for another.
    -- A restored table has a new OID, so `noted_in` tells the rows of a dump from the table's own.
    DROP INDEX IF EXISTS lease_internal.timeline_name_grants_from_idx;
    ALTER TABLE lease_internal.timeline
        ADD COLUMN id uuid DEFAULT pg_catalog.gen_random_uuid(),
        ADD COLUMN noted_in oid NOT NULL DEFAULT 'lease_internal.timeline'::regclass::oid,
        ADD PRIMARY KEY (name, grants_from, id);
END IF;

-- Checks the arguments and the transaction of a call, with the errors of the extension.
-- Invariant: callers store checked texts in variables with the collation "C". So names are compared byte by byte.

CREATE OR REPLACE FUNCTION lease_internal.checked_length(value text, what text, longest integer) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF octet_length(value) > longest THEN
        RAISE invalid_parameter_value USING MESSAGE = what || ' is too long',
            DETAIL = format('It has %s bytes, but the maximum is %s.', octet_length(value), longest);
    END IF;
    RETURN value;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.required(value anyelement, what text) RETURNS anyelement
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF value IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = what || ' must not be null';
    END IF;
    RETURN value;
END $$;

-- Returns a name or an owner.
CREATE OR REPLACE FUNCTION lease_internal.checked_text(value text, what text) RETURNS text
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF octet_length(value) BETWEEN 1 AND 255 THEN
        RETURN value;
    END IF;
    PERFORM checked_length(required(value, what), what, 255);
    RAISE invalid_parameter_value USING MESSAGE = what || ' must not be empty';
END $$;

-- Returns the names as an array with one dimension.
CREATE OR REPLACE FUNCTION lease_internal.checked_names(names text[]) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN ARRAY(SELECT CASE WHEN octet_length(n) BETWEEN 1 AND 255 THEN n ELSE checked_text(n, 'name') END
                   FROM unnest(required(names, 'names')) AS n);
END $$;

-- Returns each name once, in the order in which all calls lock leases.
CREATE OR REPLACE FUNCTION lease_internal.sorted(names text[]) RETURNS text[]
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    RETURN ARRAY(SELECT DISTINCT n COLLATE "C" FROM unnest(names) AS n ORDER BY 1);
END $$;

CREATE OR REPLACE FUNCTION lease_internal.not_negative(value interval, what text) RETURNS interval
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    IF value < '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = what || ' must not be negative';
    END IF;
    RETURN value;
END $$;

-- Returns a ttl or keep in hours, so that a day has 24 hours in every time zone. Returns NULL for NULL.
CREATE OR REPLACE FUNCTION lease_internal.checked_duration(value interval, what text) RETURNS interval
LANGUAGE plpgsql STABLE AS $$
DECLARE
    max_ttl interval := LEAST(NULLIF(max_ttl(), '0'),
                              NULLIF(GREATEST(NULLIF(current_setting('lease.max_ttl', true), '')::interval, '0'), '0'));
BEGIN
    IF NOT isfinite(value) THEN
        RAISE invalid_parameter_value USING MESSAGE = what || ' must not be infinite';
    ELSIF date_trunc('month', value) <> '0' THEN
        RAISE invalid_parameter_value USING MESSAGE = what || ' must not have months or years',
            DETAIL = 'A month has no fixed length.', HINT = 'Use days, which count as 24 hours, or smaller units.';
    ELSIF not_negative(value, what) > '9223372036854775807 us' THEN
        RAISE datetime_field_overflow USING MESSAGE = what || ' is out of range';
    ELSIF value > max_ttl THEN
        RAISE invalid_parameter_value USING MESSAGE = what || ' exceeds "lease.max_ttl"',
            DETAIL = format('The maximum is %s s.', date_part('epoch', max_ttl));
    END IF;
    RETURN value - date_trunc('day', value) + date_part('day', value) * interval '24 h';
END $$;

CREATE OR REPLACE FUNCTION lease_internal.checked_ttl(ttl interval) RETURNS interval
LANGUAGE plpgsql STABLE AS $$
BEGIN
    ttl := checked_duration(ttl, 'ttl');
    IF ttl > '0' THEN
        RETURN ttl;
    END IF;
    PERFORM required(ttl, 'ttl');
    RAISE invalid_parameter_value USING MESSAGE = 'ttl must be greater than zero';
END $$;

-- Returns the end of a checked duration. Errors: 22008.
CREATE OR REPLACE FUNCTION lease_internal.instant_after(start timestamptz, duration interval, what text)
RETURNS timestamptz LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF start > timestamptz '294276-12-31 23:59:59.999999+00' - duration THEN
        RAISE datetime_field_overflow USING MESSAGE = what || ' is out of range',
            DETAIL = 'The lease would become available after the last possible timestamp.';
    END IF;
    RETURN start + duration;
END $$;

-- Raises 25006 in a read-only transaction, also if the call would not have written.
CREATE OR REPLACE FUNCTION lease_internal.require_read_write(routine text) RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF current_setting('transaction_read_only') = 'on' THEN
        RAISE read_only_sql_transaction USING
            MESSAGE = format('cannot execute %s() in a read-only transaction', routine);
    END IF;
END $$;

-- Returns true if all statements of the transaction use the same snapshot.
CREATE OR REPLACE FUNCTION lease_internal.has_fixed_snapshot() RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT current_setting('transaction_isolation') IN ('repeatable read', 'serializable')
$$;

-- Returns the checked ttl of a call for one lease, after all checks of that call.
CREATE OR REPLACE FUNCTION lease_internal.checked_call(routine text, name text, owner text, ttl interval)
RETURNS interval LANGUAGE plpgsql STABLE AS $$
BEGIN
    PERFORM checked_text(name, 'name'), checked_text(owner, 'owner');
    ttl := checked_ttl(ttl);
    PERFORM require_read_write(routine);
    RETURN ttl;
END $$;

-- Returns true only if that function would neither fail nor change the ttl. The planner puts this one inline.
CREATE OR REPLACE FUNCTION lease_internal.is_plain_call(name text, owner text, ttl interval) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT octet_length(name) <@ int4range(1, 256) AND octet_length(owner) <@ int4range(1, 256) AND ttl > '0'
       AND (lease_internal.max_ttl() = '0' OR ttl <= lease_internal.max_ttl())
       AND substr(interval_send(ttl), 9) = int8send(0) -- neither days nor months
       AND current_setting('lease.max_ttl', true) IS NULL AND current_setting('transaction_read_only') = 'off'
$$;

-- The settings of the owner, and the recovery period.
-- Invariant: grants wait for the disk. So only a new timeline or a restored dump can have lost one, and a restart
-- begins no period.

-- Returns the number of the timeline in eight digits, followed by the identifier of the system.
CREATE OR REPLACE FUNCTION lease_internal.current_timeline() RETURNS text
LANGUAGE sql AS $$
    SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) || (pg_control_system()).system_identifier::text
$$;

-- Sets 'max_ttl' or 'recovery_grace' for all sessions. Zero turns a setting off.
-- A setting is a function that the planner puts inline. So it costs a call nothing, and no session can change it.
-- It is not IMMUTABLE, because cached plans would then keep the old value.
CREATE OR REPLACE PROCEDURE lease_internal.configure(setting text, value interval)
LANGUAGE plpgsql SET search_path = lease_internal, pg_temp AS $$
DECLARE
    longest interval := CASE setting WHEN 'max_ttl' THEN '36500 days' WHEN 'recovery_grace' THEN interval '1 day' END;
BEGIN
    IF longest IS NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = format('unrecognized setting "%s"', setting),
            HINT = 'The settings are "max_ttl" and "recovery_grace".';
    ELSIF required(value, setting) NOT BETWEEN '0' AND longest THEN
        RAISE invalid_parameter_value USING MESSAGE = format('%s must be between 0 and %s', setting, longest);
    ELSIF setting = 'recovery_grace' AND value > '0' AND recovery_grace() = '0' THEN
        INSERT INTO timeline VALUES (current_timeline(), '-infinity');
    END IF;
    PERFORM run_each(ARRAY[format('CREATE OR REPLACE FUNCTION %I() RETURNS interval STABLE RETURN interval ''%s s''',
                                  setting, extract(epoch FROM value))]);
END $$;

-- Returns the earliest instant at which this copy of the leases is known to have accepted writes on a new timeline.
-- The server may be older than a restored dump. So its start counts only after a failover, and a checkpoint only if it
-- is younger than the restored rows. Without these times, the period would not end while each refused call rolls back.
CREATE OR REPLACE FUNCTION lease_internal.recovery_start(here text) RETURNS timestamptz
LANGUAGE plpgsql AS $$
DECLARE
    is_failover boolean := EXISTS (SELECT FROM timeline WHERE substr(name, 9) = substr(here, 9) AND noted_in = tableoid);
BEGIN
    RETURN LEAST(clock_timestamp(),
        (SELECT backend_start FROM pg_stat_activity WHERE is_failover AND backend_type = 'walwriter'), -- needs pg_read_all_stats
        (SELECT checkpoint_time + '1 s' FROM pg_control_checkpoint()
          WHERE left(redo_wal_file, 8) = left(here, 8)
            AND (is_failover OR age(split_part(next_xid, ':', 2)::xid) < (SELECT min(age(xmin)) FROM timeline))));
END $$;

-- Returns the end of the recovery period, or NULL.
CREATE OR REPLACE FUNCTION lease_internal.recovery_end() RETURNS timestamptz
LANGUAGE plpgsql AS $$
DECLARE
    here text COLLATE "C";
    ends_at timestamptz;
BEGIN
    IF recovery_grace() = '0' OR pg_is_in_recovery() THEN
        RETURN NULL;
    END IF;
    here := current_timeline();
    SELECT grants_from INTO ends_at FROM timeline WHERE name = here AND noted_in = tableoid ORDER BY grants_from LIMIT 1;
    IF NOT FOUND THEN
        ends_at := recovery_start(here) + recovery_grace();
        IF current_setting('transaction_read_only') = 'off' THEN
            INSERT INTO timeline VALUES (here, ends_at);
        END IF;
    END IF;
    RETURN CASE WHEN ends_at > clock_timestamp() THEN ends_at END;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.may_grant() RETURNS boolean
LANGUAGE sql AS $$
    SELECT lease_internal.recovery_grace() = '0' OR lease_internal.recovery_end() IS NULL
$$;

CREATE OR REPLACE FUNCTION lease_recovery_end() RETURNS timestamptz
LANGUAGE sql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
    SELECT recovery_end()
$$;

-- The gate of a lease is an advisory lock of the transaction. A fence takes it in shared mode. A grant or release takes
-- it in exclusive mode.
-- Invariant: no lock outlives its transaction, so a pooler may give the connection to another client.
--
-- Only a rollback releases a lock early. For this purpose, blocks raise and catch SQLSTATE LUNDO.
-- A lock that a cursor has taken ends if the cursor fails later. The end of an exception block gives the lock to the
-- transaction. So all calls take the gate in such a block.

-- The first 16 bits of all keys are 19525, so that gate_locks() finds them. The empty name stands for a purge.
CREATE OR REPLACE FUNCTION lease_internal.gate_key(lease_name text) RETURNS bigint
LANGUAGE sql IMMUTABLE AS $$
    SELECT (hashtextextended(lease_name COLLATE "C", lease_internal.seed()) >> 16) + ((2 * 19525 + 1)::bigint << 47)
$$;

CREATE OR REPLACE FUNCTION lease_internal.gate_locks()
RETURNS TABLE (key bigint, pid integer, virtualtransaction text, mode text) LANGUAGE sql AS $$
    SELECT classid::bigint << 32 | objid::bigint, pid, virtualtransaction, mode FROM pg_locks
     WHERE locktype = 'advisory' AND objsubid = 1 AND classid::bigint >> 16 = 19525
       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
$$;

-- Takes the gate in exclusive mode. Returns false if another transaction holds it or waits for it.
CREATE OR REPLACE FUNCTION lease_internal.try_gate(lease_name text) RETURNS boolean
LANGUAGE sql AS $$
    SELECT pg_try_advisory_xact_lock(lease_internal.gate_key(lease_name))
$$;

-- Waits for the gate in exclusive mode, within lock_timeout.
CREATE OR REPLACE FUNCTION lease_internal.take_gate(lease_name text) RETURNS void
LANGUAGE sql AS $$
    SELECT pg_advisory_xact_lock(lease_internal.gate_key(lease_name))
$$;

-- Tries the gate after this transaction's own fence. Only a request that may wait overtakes those that wait for it.
CREATE OR REPLACE FUNCTION lease_internal.try_own_gate(lease_name text) RETURNS boolean
LANGUAGE plpgsql SET lock_timeout = '1ms' AS $$
BEGIN
    PERFORM take_gate(lease_name);
    RETURN true;
EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
    RETURN false;
END $$;

-- Waits for the gate in shared mode, within lock_timeout. Errors: 40001 if a tenure has started or ended after the
-- snapshot of the transaction. Each of these events writes the row in the table `gate`, and so sets its xmax.
CREATE OR REPLACE FUNCTION lease_internal.share_gate(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    BEGIN
        PERFORM pg_advisory_xact_lock_shared(gate_key(lease_name));
    EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
    END;
    IF has_fixed_snapshot() THEN
        BEGIN
            IF EXISTS (SELECT FROM gate WHERE name = lease_name AND xmax <> '0') THEN
                PERFORM FROM gate WHERE name = lease_name FOR SHARE;
                RAISE SQLSTATE 'LUNDO';
            END IF;
        EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
        END;
    END IF;
END $$;

-- Raises 53200 before so many gates fill the lock table of all sessions. The limit is that of the extension.
CREATE OR REPLACE FUNCTION lease_internal.require_room_for_gates(wanted integer) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    room bigint := current_setting('max_locks_per_transaction')::bigint * (
        SELECT 1 + sum(current_setting(s)::integer)
          FROM unnest(ARRAY['max_connections', 'autovacuum_max_workers', 'max_worker_processes', 'max_wal_senders',
                            'max_prepared_transactions']) AS s);
BEGIN
    room := GREATEST(room, LEAST(room + room / 3, 10000)); -- the table can grow into spare memory
    IF wanted > room THEN
        RAISE out_of_memory USING MESSAGE = format('too many leases for one call (maximum is %s)', room),
            DETAIL = 'Each grant and release holds a lock until its transaction ends.',
            HINT = 'Take or release the leases in several transactions, or increase "max_locks_per_transaction".';
    END IF;
END $$;

-- A transaction remembers its fences and grants in a setting, which a rollback restores. Any role can change a
-- setting, so each entry is signed with the secret of the gate. The process ID and now() tie it to this transaction.
CREATE OR REPLACE FUNCTION lease_internal.signature(event text, secret uuid) RETURNS text
LANGUAGE sql STABLE AS $$
    SELECT encode(sha256(textsend(event) || int4send(pg_backend_pid()) || timestamptz_send(now()) || uuid_send(secret)),
                  'base64')
$$;

CREATE OR REPLACE FUNCTION lease_internal.events() RETURNS text
LANGUAGE sql AS $$
    SELECT COALESCE(current_setting('lease_internal.events', true), '')
$$;

CREATE OR REPLACE FUNCTION lease_internal.remembers(event text, lease_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN EXISTS (SELECT FROM gate WHERE name = lease_name AND strpos(events(), signature(event, secret)) > 0);
END $$;

CREATE OR REPLACE FUNCTION lease_internal.remember(event text, lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    LOOP
        PERFORM set_config('lease_internal.events', events() || signature(event, secret), true)
           FROM gate WHERE name = lease_name;
        EXIT WHEN FOUND;
        INSERT INTO gate VALUES (lease_name) ON CONFLICT DO NOTHING; -- the lease was inserted manually
    END LOOP;
END $$;

-- Reads and locks the row of a lease, and checks its changes. A missing row has NULL in all fields.
-- Invariant: a call locks a row before it decides to change it, and reads the clock after the lock.

CREATE OR REPLACE FUNCTION lease_internal.find_row(lease_name text, OUT lease lease_internal.lease_row)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO lease FROM lease_row WHERE name = lease_name;
END $$;

-- Locks the row and returns it. Returns no row if another transaction has locked it.
CREATE OR REPLACE FUNCTION lease_internal.try_row(lease_name text, OUT lease lease_internal.lease_row)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO lease FROM lease_row WHERE name = lease_name FOR NO KEY UPDATE SKIP LOCKED;
END $$;

-- Waits for transactions that have locked the row, within lock_timeout. Keeps no lock.
CREATE OR REPLACE FUNCTION lease_internal.wait_for_row(lease_name text, until timestamptz DEFAULT 'infinity')
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    time_left interval := LEAST(until, clock_timestamp() + '20 days') - clock_timestamp();
    lock_timeout interval := current_setting('lock_timeout')::interval;
    ends_earlier boolean := lock_timeout = '0' OR time_left < lock_timeout;
BEGIN
    IF ends_earlier THEN
        PERFORM set_config('lock_timeout', GREATEST(ceil(extract(epoch FROM time_left) * 1000), 1)::text, true);
    END IF;
    PERFORM FROM lease_row WHERE name = lease_name FOR NO KEY UPDATE;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION
    WHEN SQLSTATE 'LUNDO' THEN
    WHEN lock_not_available THEN
        IF NOT ends_earlier THEN
            RAISE;
        END IF;
END $$;

-- Raises 40001 if the lease has changed after the snapshot of the transaction. Otherwise a call could tell a holder
-- that it has lost the lease, or wait for a change that it cannot see. ON CONFLICT finds the newest version of the row
-- without a lock, which would make other sessions' tries fail.
CREATE OR REPLACE FUNCTION lease_internal.require_current_snapshot(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    is_visible boolean;
BEGIN
    IF NOT has_fixed_snapshot() THEN
        RETURN;
    END IF;
    is_visible := (find_row(lease_name)).name IS NOT NULL;
    BEGIN
        SET LOCAL lock_timeout = '100ms'; -- an uncommitted change does not count
        INSERT INTO lease_row (name, token) VALUES (lease_name, 0) ON CONFLICT (name) DO NOTHING;
        IF FOUND AND is_visible THEN
            RAISE serialization_failure USING MESSAGE = 'could not serialize access due to concurrent delete';
        END IF;
        RAISE SQLSTATE 'LUNDO';
    EXCEPTION
        WHEN SQLSTATE 'LUNDO' THEN
        WHEN lock_not_available THEN
            -- The uncommitted change may follow committed ones. Then a lock on the visible version raises 40001 at once.
            BEGIN
                PERFORM try_row(lease_name);
                RAISE SQLSTATE 'LUNDO';
            EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
            END;
    END;
END $$;

-- Makes the commit wait for the disk and for synchronous standbys. Returns true.
CREATE OR REPLACE FUNCTION lease_internal.commit_durably() RETURNS boolean
LANGUAGE sql AS $$
    SELECT CASE WHEN current_setting('synchronous_commit') IN ('on', 'remote_apply') THEN true
                ELSE set_config('synchronous_commit', 'on', true) IS NOT NULL END
$$;

-- Completes a change of rows. `checks` tells for each written row whether its owner, expiry and token are as intended.
-- Errors: 27000 if a trigger has changed the result.
CREATE OR REPLACE FUNCTION lease_internal.confirm_writes(checks boolean[], expected integer) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF (CASE WHEN cardinality(checks) = expected AND true = ALL (checks) THEN commit_durably() END) IS NOT TRUE THEN
        RAISE triggered_data_change_violation USING
            MESSAGE = format('new row in "dist_lock" was %s by a trigger or rule',
                             CASE WHEN cardinality(checks) = expected THEN 'changed' ELSE 'suppressed' END),
            HINT = 'Check the triggers and rules on "dist_lock".';
    END IF;
END $$;

-- Decides whether the caller holds a lease, and explains why not.
-- Invariant: no message for the client names an owner.

-- Returns the role of the session. In these functions current_user is the owner of the tables.
-- A view of the runs calls it with the caller's search_path, so the body is bound when it is created.
CREATE OR REPLACE FUNCTION lease_internal.caller() RETURNS name STABLE
RETURN COALESCE(NULLIF(current_setting('role'), 'none')::name, session_user);

-- Only superusers act for a role that does not exist.
CREATE OR REPLACE FUNCTION lease_internal.has_privileges_of(role text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF role = caller() THEN
        RETURN true;
    END IF;
    RETURN COALESCE((SELECT pg_has_role(caller(), oid, 'USAGE') FROM pg_roles WHERE rolname = role),
                    current_setting('is_superuser') = 'on');
END $$;

-- Returns true after a restore without privileges, which lets all roles call all functions.
CREATE OR REPLACE FUNCTION lease_internal.has_lost_rights() RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT nspacl IS NULL OR has_function_privilege('public', 'lease_internal.has_lost_rights()', 'EXECUTE')
      FROM pg_namespace WHERE nspname = 'lease_internal'
$$;

-- Protects the functions for administrators in that case.
CREATE OR REPLACE FUNCTION lease_internal.require_intact_rights() RETURNS void
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF has_lost_rights() AND NOT has_privileges_of(current_user) THEN
        RAISE insufficient_privilege USING MESSAGE = 'the lease functions were restored without their privileges',
            HINT = 'Run lease-hosted.sql again.';
    END IF;
END $$;

-- Raises 42501 unless the caller may call this routine.
CREATE OR REPLACE FUNCTION lease_internal.require_execute(kind text, routine name) RETURNS void
LANGUAGE plpgsql STABLE AS $$
DECLARE
    schema oid := (SELECT home.schema FROM home());
BEGIN
    IF (SELECT bool_and(has_function_privilege(caller(), oid, 'EXECUTE'))
               AND has_schema_privilege(caller(), schema, 'USAGE')
          FROM pg_proc WHERE proname = routine AND pronamespace = schema) IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied for %s %s', kind, routine);
    END IF;
END $$;

-- Returns true if the claimant holds the lease at this instant, with this token unless it is NULL.
CREATE OR REPLACE FUNCTION lease_internal.holds(lease lease_internal.lease_row, claimant text, token bigint,
                                                instant timestamptz)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    RETURN (lease.owner = claimant AND lease.expiry > instant AND lease.token = COALESCE(token, lease.token)) IS TRUE
       AND (lease.granted_to IS NULL OR lease.granted_to = caller() OR has_privileges_of(lease.granted_to));
END $$;

CREATE OR REPLACE FUNCTION lease_internal.time_since(instant timestamptz) RETURNS text
LANGUAGE sql AS $$
    SELECT CASE WHEN isfinite(instant)
                THEN format(' %s s ago', round(extract(epoch FROM clock_timestamp()) - extract(epoch FROM instant), 1))
                ELSE '' END
$$;

CREATE OR REPLACE FUNCTION lease_internal.wrong_role(lease lease_internal.lease_row) RETURNS text
LANGUAGE sql STABLE AS $$
    SELECT format('The lease was granted to role "%s", whose privileges role "%s" does not have.',
                  lease.granted_to, lease_internal.caller())
$$;

-- Returns true if the holder's role may be another login of the caller, as with a rotation of passwords.
CREATE OR REPLACE FUNCTION lease_internal.is_held_by_other_login(lease lease_internal.lease_row) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN lease.owner IS NOT NULL AND lease.expiry > clock_timestamp() AND NOT has_privileges_of(lease.granted_to)
       AND EXISTS (SELECT FROM pg_auth_members
                    WHERE member = to_regrole(quote_ident(lease.granted_to)) AND pg_has_role(caller(), roleid, 'MEMBER'));
END $$;

-- Explains why holds() has returned false.
CREATE OR REPLACE FUNCTION lease_internal.refusal(lease lease_internal.lease_row, claimant text, token bigint,
                                                  instant timestamptz, OUT condition text, OUT reason text)
LANGUAGE plpgsql AS $$
BEGIN
    IF holds(lease, claimant, NULL, instant) THEN
        condition := 'held by another tenure';
        reason := format('Token %s %s. The current token is %s.', token,
                         CASE WHEN token < lease.token THEN 'is out of date' ELSE 'was never issued' END, lease.token);
    ELSIF lease.owner = claimant AND is_held_by_other_login(lease) THEN
        condition := format('held by role "%s"', lease.granted_to);
        reason := wrong_role(lease);
    ELSIF lease.owner IS NOT NULL AND lease.expiry > instant THEN
        condition := 'held by another owner';
        reason := format(CASE WHEN lease.last_owner = claimant AND lease.last_end = 'expired'
                              THEN 'The tenure expired, and another owner acquired the lease%s.'
                              ELSE 'Another owner acquired the lease%s.' END, time_since(lease.acquired_at));
    ELSE
        condition := 'not held';
        reason := format(CASE
            WHEN lease.name IS NULL THEN 'There is no lease with this name.'
            WHEN lease.owner IS NOT NULL AND lease.expiry IS NULL THEN 'The lease has no expiry.'
            WHEN lease.owner = claimant AND lease.token = COALESCE(token, lease.token) THEN 'The last tenure expired%s.'
            WHEN lease.owner IS NOT NULL THEN 'The last tenure had another owner or token, and expired%s.'
            WHEN lease.last_end = 'released' THEN 'The last tenure was released.'
            WHEN lease.last_end = 'broken' THEN 'The last tenure was broken by an administrator.'
            ELSE 'The lease has no owner.' END, time_since(lease.expiry));
    END IF;
END $$;

-- Writes the end of a tenure to the server log, and never to the client.
CREATE OR REPLACE FUNCTION lease_internal.log_end(lease lease_internal.lease_row, event text) RETURNS void
LANGUAGE plpgsql SET client_min_messages = error AS $$
BEGIN
    RAISE LOG 'lease "%" was %', lease.name, event USING
        DETAIL = format('The owner was "%s"%s, and the token was %s.',
                        lease.owner, ' with role "' || lease.granted_to || '"', lease.token);
END $$;

CREATE OR REPLACE FUNCTION lease_token(name text, owner text) RETURNS bigint
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    lease lease_row := find_row(lease_name);
BEGIN
    RETURN CASE WHEN holds(lease, claimant, NULL, clock_timestamp()) THEN lease.token END;
END $$;

-- The queue has a row for each waiting call. The call knows its row by a random ticket, and confirms it every second.
-- Invariant: the queue only decides the order. A wrong or missing row never gives a lease two holders.

-- Returns the processes that wait for the lease before this ticket, or all of them for NULL. Some may have ended.
CREATE OR REPLACE FUNCTION lease_internal.processes_before(lease_name text, own_ticket uuid) RETURNS integer[]
LANGUAGE plpgsql AS $$
BEGIN
    RETURN ARRAY(
        SELECT pid FROM confirmed_place
         WHERE name = lease_name AND pid <> pg_backend_pid()
           AND since < COALESCE((SELECT since FROM queue WHERE ticket = own_ticket AND name = lease_name), 'infinity'));
END $$;

CREATE OR REPLACE FUNCTION lease_internal.living_processes() RETURNS integer[]
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM pg_stat_clear_snapshot();
    RETURN ARRAY(SELECT pid FROM pg_stat_get_activity(NULL));
END $$;

-- Returns true if another session has its turn first.
CREATE OR REPLACE FUNCTION lease_internal.is_awaited(lease_name text, own_ticket uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    processes integer[] := processes_before(lease_name, own_ticket);
BEGIN
    RETURN processes <> '{}' AND processes && living_processes();
END $$;

-- Does not wait for an uncommitted hand-over, which has locked the row. The next session in a queue then deletes it.
CREATE OR REPLACE FUNCTION lease_internal.leave_queue(own_ticket uuid) RETURNS void
LANGUAGE plpgsql SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    IF current_setting('transaction_read_only') = 'off' THEN
        DELETE FROM queue WHERE ticket = (SELECT ticket FROM queue WHERE ticket = own_ticket FOR UPDATE SKIP LOCKED);
        IF NOT FOUND THEN
            UPDATE queue SET seen_at = '-infinity' WHERE ticket = own_ticket;
        END IF;
    END IF;
END $$;

-- Confirms the place of the ticket in the queue of this lease, or moves the ticket to the end of this queue.
CREATE OR REPLACE FUNCTION lease_internal.stay_in_queue(lease_name text, own_ticket uuid, claimant text,
                                                        duration interval)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    instant timestamptz := clock_timestamp();
    confirmed_at timestamptz := (SELECT seen_at FROM queue WHERE ticket = own_ticket AND name = lease_name);
BEGIN
    IF confirmed_at IS NULL THEN
        DELETE FROM queue
         WHERE ticket IN (SELECT ticket FROM queue WHERE seen_at < instant - interval '1 min' FOR UPDATE SKIP LOCKED);
        PERFORM leave_queue(own_ticket);
        INSERT INTO queue
        VALUES (own_ticket, lease_name, pg_backend_pid(), instant, instant, claimant, caller(), duration);
    ELSIF instant NOT BETWEEN confirmed_at AND confirmed_at + '1 s' THEN
        UPDATE queue SET seen_at = instant WHERE ticket = own_ticket;
    END IF;
END $$;

-- Extends tenures.
-- Invariant: the renewal of a current tenure does not take the gate, so it never waits for a fence.

-- Extends tenures and returns their tokens. Returns NULL for a tenure that has ended, or whose row another transaction
-- has locked. `tokens` may be NULL.
CREATE OR REPLACE FUNCTION lease_internal.extend_all(names text[], claimants text[], tokens bigint[], duration interval)
RETURNS bigint[] LANGUAGE plpgsql AS $$
DECLARE
    token_of jsonb; -- by name
    owner_of jsonb;
    instant timestamptz;
    until timestamptz;
    checks boolean[];
BEGIN
    SELECT array_agg(l.token), jsonb_object_agg(n, l.token) FILTER (WHERE l.token IS NOT NULL),
           jsonb_object_agg(n, o) FILTER (WHERE l.token IS NOT NULL)
      INTO tokens, token_of, owner_of
      FROM unnest(names, claimants, tokens) AS claim (n, o, t)
           LEFT JOIN LATERAL (SELECT token FROM lease_row AS r WHERE name = n AND holds(r, o, t, clock_timestamp())
                                 FOR NO KEY UPDATE SKIP LOCKED) AS l ON true;
    IF token_of IS NOT NULL THEN
        names := ARRAY(SELECT jsonb_object_keys(token_of));
        instant := clock_timestamp();
        until := instant_after(instant, duration, 'expiry');
        WITH written AS (
            UPDATE lease_row
               SET expiry = until, renewed_at = instant, ttl = duration,
                   min_margin = LEAST(min_margin, CASE WHEN isfinite(expiry) THEN GREATEST(expiry - instant, '0') END)
             WHERE name = ANY (names)
            RETURNING owner = owner_of ->> name AND expiry = until AND token = (token_of -> name)::bigint)
        SELECT ARRAY(TABLE written) INTO checks;
        PERFORM confirm_writes(checks, cardinality(names));
    END IF;
    RETURN tokens;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.extend(lease_name text, claimant text, token bigint, ttl interval)
RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
    RETURN (extend_all(ARRAY[lease_name], ARRAY[claimant], ARRAY[token], ttl))[1];
END $$;

-- Tells why a tenure was not extended. Returns true if it has ended, and false if a lock was the reason.
-- Also ends a tenure that the token proves stale: see release.sql.
CREATE OR REPLACE FUNCTION lease_internal.has_lost(lease_name text, claimant text, token bigint, waits boolean)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    lease lease_internal.lease_row := find_row(lease_name);
    instant timestamptz := clock_timestamp();
BEGIN
    IF holds(lease, claimant, token, instant) THEN
        RETURN false;
    END IF;
    PERFORM require_current_snapshot(lease_name);
    IF lease.owner = claimant AND lease.token = token AND is_held_by_other_login(lease) THEN
        RAISE WARNING 'lease "%" is held by role "%"', lease_name, lease.granted_to USING DETAIL = wrong_role(lease);
    ELSIF may_release('stale', lease, NULL, token, instant) THEN
        IF NOT waits THEN
            IF NOT try_gate(lease_name) THEN
                RETURN false;
            ELSIF (try_row(lease_name)).name IS NULL THEN
                RETURN false;
            END IF;
        END IF;
        PERFORM end_tenure('stale', lease_name, NULL, token);
    END IF;
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.renew(lease_name text, claimant text, token bigint, ttl interval)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    WHILE extend(lease_name, claimant, token, ttl) IS NULL LOOP
        IF has_lost(lease_name, claimant, token, true) THEN
            RETURN false;
        END IF;
        PERFORM wait_for_row(lease_name);
    END LOOP;
    RETURN true;
END $$;

CREATE OR REPLACE FUNCTION lease_renew(name text, owner text, ttl interval, token bigint DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    IF is_plain_call(name, owner, ttl) IS NOT TRUE THEN
        ttl := checked_call('lease_renew', name, owner, ttl);
    END IF;
    RETURN renew(name COLLATE "C", owner, token, ttl);
END $$;

CREATE OR REPLACE FUNCTION lease_renew_all(names text[], owner text, ttl interval) RETURNS text[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names text[] COLLATE "C" := checked_names(names);
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    duration interval := checked_ttl(ttl);
    lease_name text COLLATE "C";
    place integer;
    tokens bigint[];
    renewed text[];
BEGIN
    PERFORM require_read_write('lease_renew_all');
    -- Renews all at once, or none. So the loop below waits for the rows in the order of their names.
    BEGIN
        IF cardinality(sorted(lease_names)) = cardinality(lease_names) THEN
            tokens := extend_all(lease_names, array_fill(claimant, ARRAY[cardinality(lease_names)]), NULL, duration);
            IF array_position(tokens, NULL) IS NULL THEN
                RETURN lease_names;
            END IF;
        END IF;
        RAISE SQLSTATE 'LUNDO';
    EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
    END;
    renewed := array_fill(NULL::text, ARRAY[cardinality(lease_names)]);
    FOR lease_name, place IN
        SELECT n, min(i) FROM unnest(lease_names) WITH ORDINALITY AS given (n, i) GROUP BY n ORDER BY n
    LOOP
        IF renew(lease_name, claimant, NULL, duration) THEN
            renewed[place] := lease_name;
        END IF;
    END LOOP;
    RETURN array_remove(renewed, NULL);
END $$;

CREATE OR REPLACE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names text[] COLLATE "C" := checked_names(names);
    claimants text[] COLLATE "C" := ARRAY(SELECT checked_text(o, 'owner') FROM unnest(required(owners, 'owners')) AS o);
    answers boolean[] := array_fill(NULL::boolean, ARRAY[cardinality(lease_names)]);
    batch record;
    duration interval;
    refused text;
    place integer;
    answer boolean;
BEGIN
    PERFORM required(ttls, 'ttls'), required(tokens, 'tokens'), require_execute('function', 'lease_renew'),
            require_read_write('lease_renew_each');
    IF cardinality(names) <> ANY (ARRAY[cardinality(owners), cardinality(ttls), cardinality(tokens)]) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'names, owners, ttls and tokens must have the same length';
    END IF;
    FOR batch IN
        SELECT min(d) AS ttl, array_agg(n) AS names, array_agg(o) AS owners, array_agg(t) AS tokens,
               array_agg(i) AS places
          FROM unnest(lease_names, claimants, ttls, tokens) WITH ORDINALITY AS given (n, o, d, t, i)
         GROUP BY interval_send(d) ORDER BY min(d) -- as intervals, a month equals 30 days
    LOOP
        BEGIN
            duration := checked_ttl(batch.ttl);
            PERFORM instant_after(clock_timestamp(), duration, 'expiry');
        EXCEPTION WHEN data_exception THEN
            refused := format('lease "%s" was not renewed: %s', batch.names[1], SQLERRM);
            CONTINUE;
        END;
        FOR place, answer IN
            SELECT i, CASE WHEN extended IS NOT NULL THEN true WHEN has_lost(n, o, t, false) THEN false END
              FROM unnest(batch.places, batch.names, batch.owners, batch.tokens,
                          extend_all(batch.names, batch.owners, batch.tokens, duration)) AS b (i, n, o, t, extended)
        LOOP
            answers[place] := answer;
        END LOOP;
    END LOOP;
    IF refused IS NOT NULL THEN
        RAISE WARNING invalid_parameter_value USING MESSAGE = refused;
    END IF;
    RETURN answers;
END $$;

-- Starts tenures.
-- Invariant: a tenure starts only if the lease is available while the call holds the gate and has locked the row.

-- Returns false for a token that was set manually, and is too large to be followed.
CREATE OR REPLACE FUNCTION lease_internal.has_next_token(token bigint) RETURNS boolean
LANGUAGE sql IMMUTABLE AS $$
    SELECT token IS NULL OR token < 9000000000000000000
$$;

CREATE OR REPLACE FUNCTION lease_internal.refuse_token(lease_name text, token bigint) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
    RAISE numeric_value_out_of_range USING MESSAGE = format('no token is left for lease "%s"', lease_name),
        DETAIL = format('Token %s in its row is too close to the maximum of type bigint.', token),
        HINT = 'If the token was inserted manually, set it to 0 in "dist_lock".';
END $$;

CREATE OR REPLACE FUNCTION lease_internal.microseconds(instant timestamptz) RETURNS bigint
LANGUAGE sql STABLE AS $$
    SELECT (date_part('epoch', instant) * 1000000)::bigint
$$;

-- Starts tenures, and returns the token for each name. The caller holds the gates, and has locked the rows that exist.
-- A token is the clock in microseconds, so that it also rises after the loss of commits. It is above all earlier
-- tokens, so that it also rises if the clock is set back.
-- The statements have no join that a plan for small tables could turn into a scan.
CREATE OR REPLACE FUNCTION lease_internal.start_tenures(names text[], claimant text, role text, duration interval,
                                                        is_hand_over boolean, OUT token_of jsonb)
LANGUAGE plpgsql AS $$
DECLARE
    instant timestamptz := clock_timestamp();
    until timestamptz := instant_after(instant, duration, 'expiry');
    before bigint := microseconds(instant) - 1;
    without_row text[];
    without_gate text[];
    with_owner text[];
    checks boolean[];
BEGIN
    SELECT jsonb_object_agg(n, GREATEST(before + i,
               CASE WHEN has_next_token(l.token) THEN l.token + 1 ELSE refuse_token(n, l.token) END,
               COALESCE(NULLIF(g.last_token, 0), (SELECT max(token) FROM purged)) + 1)),
           array_agg(n) FILTER (WHERE l.token IS NULL), array_agg(n) FILTER (WHERE g.last_token IS NULL),
           array_agg(n) FILTER (WHERE (l.owner, l.expiry) IS NOT NULL)
      INTO token_of, without_row, without_gate, with_owner
      FROM unnest(names) WITH ORDINALITY AS given (n, i)
           LEFT JOIN LATERAL (SELECT token, owner, expiry FROM lease_row WHERE name = n OFFSET 0) AS l ON true
           LEFT JOIN LATERAL (SELECT last_token FROM gate WHERE name = n OFFSET 0) AS g ON true;
    IF with_owner IS NOT NULL AND NOT is_hand_over THEN
        PERFORM log_end(l, 'taken over because its last tenure expired' || time_since(expiry))
           FROM lease_row AS l WHERE name = ANY (with_owner);
    END IF;

    UPDATE gate SET last_token = (token_of -> name)::bigint, handed_to = NULL WHERE name = ANY (names);
    IF without_gate IS NOT NULL THEN -- a conflict with a row that the snapshot hides raises 40001
        INSERT INTO gate SELECT n, (token_of -> n)::bigint FROM unnest(without_gate) AS n ON CONFLICT DO NOTHING;
    END IF;
    IF without_row IS DISTINCT FROM names THEN
        WITH written AS (
            UPDATE lease_row
               SET owner = claimant, expiry = until, token = (token_of -> name)::bigint, granted_to = role,
                   acquired_at = instant, renewed_at = instant, ttl = duration, session_pid = NULL,
                   session_start = NULL, grants = LEAST(grants, 9223372036854775806) + 1, min_margin = NULL,
                   takeovers = CASE WHEN is_hand_over OR owner IS NULL OR expiry IS NULL THEN takeovers
                                    ELSE LEAST(takeovers, 9223372036854775806) + 1 END,
                   last_owner = CASE WHEN owner IS NULL OR expiry IS NULL THEN last_owner ELSE owner END,
                   last_end = CASE WHEN owner IS NULL OR expiry IS NULL THEN last_end
                                   WHEN is_hand_over THEN 'released' ELSE 'expired' END
             WHERE name = ANY (names)
            RETURNING owner = claimant AND expiry = until AND token = (token_of -> name)::bigint)
        SELECT ARRAY(TABLE written) INTO checks;
    END IF;
    IF without_row IS NOT NULL THEN
        WITH written AS (
            INSERT INTO lease_row (name, owner, expiry, token, granted_to, acquired_at, renewed_at, ttl, grants)
            SELECT n, claimant, until, (token_of -> n)::bigint, role, instant, instant, duration, 1
              FROM unnest(without_row) AS n
            RETURNING owner = claimant AND expiry = until AND token = (token_of -> name)::bigint)
        SELECT checks || ARRAY(TABLE written) INTO checks;
    END IF;
    PERFORM confirm_writes(checks, cardinality(names));
    IF has_fixed_snapshot() THEN
        PERFORM set_config('lease_internal.events', events() || string_agg(signature('grant', secret), ''), true)
           FROM gate WHERE name = ANY (names);
    END IF;
END $$;

-- Waits up to a second for a purge that may have locked the row.
CREATE OR REPLACE FUNCTION lease_internal.wait_for_purge(lease_name text) RETURNS void
LANGUAGE plpgsql SET lock_timeout = 0 AS $$
BEGIN
    PERFORM wait_for_row(lease_name, clock_timestamp() + '1 s')
      WHERE EXISTS (SELECT FROM gate_locks() WHERE key = gate_key(''));
END $$;

-- Takes the gates and locks the rows of distinct names. Returns NULL, or a lease that is locked or not available.
CREATE OR REPLACE FUNCTION lease_internal.lock_available(names text[], OUT obstacle text)
LANGUAGE plpgsql AS $$
DECLARE
    locked text[] COLLATE "C";
BEGIN
    SELECT n INTO obstacle FROM unnest(names) AS n
     WHERE CASE WHEN try_gate(n) THEN false WHEN remembers('fence', n) THEN NOT try_own_gate(n) ELSE true END;
    IF FOUND THEN
        RETURN;
    END IF;
    FOR attempt IN 1 .. 2 LOOP
        locked := ARRAY(SELECT name FROM lease_row WHERE name = ANY (names) AND (expiry > clock_timestamp()) IS NOT TRUE
                           FOR NO KEY UPDATE SKIP LOCKED);
        obstacle := NULL;
        EXIT WHEN cardinality(locked) = cardinality(names);
        SELECT name INTO obstacle FROM lease_row WHERE name = ANY (names) AND name NOT IN (SELECT unnest(locked));
        EXIT WHEN NOT FOUND OR attempt = 2 OR (find_row(obstacle)).expiry > clock_timestamp();
        PERFORM wait_for_purge(obstacle);
    END LOOP;
END $$;

-- Starts a tenure and returns its token. Returns NULL and keeps no lock if the lease is locked or no longer available.
CREATE OR REPLACE FUNCTION lease_internal.grant_available(lease_name text, claimant text, ttl interval) RETURNS bigint
LANGUAGE plpgsql AS $$
BEGIN
    IF lock_available(ARRAY[lease_name]) IS NOT NULL THEN
        RAISE SQLSTATE 'LUNDO';
    END IF;
    RETURN (start_tenures(ARRAY[lease_name], claimant, caller(), ttl, false) -> lease_name)::bigint;
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
    RETURN NULL;
END $$;

-- Does the same in two statements, for the usual case: a released lease whose queue is empty, unless the caller is the
-- first in it. Returns NULL in each other case. The caller has no fixed snapshot, and has checked may_grant().
CREATE OR REPLACE FUNCTION lease_internal.grant_released(lease_name text, claimant text, duration interval,
                                                         is_first boolean)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    granted bigint := microseconds(clock_timestamp());
    is_intact boolean;
BEGIN
    -- The statement reads the clock itself, because a wait for the table must not shorten the tenure.
    UPDATE lease_row
       SET (acquired_at, renewed_at, expiry) = (SELECT t, t, t + duration FROM (SELECT clock_timestamp() AS t) AS c),
           owner = claimant, token = granted, granted_to = caller(), ttl = duration, session_pid = NULL,
           session_start = NULL, grants = grants + 1, min_margin = NULL
     WHERE name = (SELECT name FROM lease_row
                    WHERE name = lease_name
                      AND CASE WHEN owner IS NULL AND expiry <= clock_timestamp() AND token < granted
                                    AND (is_first OR NOT EXISTS (SELECT FROM queue WHERE name = lease_name))
                               THEN try_gate(name) END
                      FOR NO KEY UPDATE SKIP LOCKED)
    RETURNING owner = claimant AND expiry = acquired_at + duration AND token = granted INTO is_intact;
    IF is_intact THEN
        UPDATE gate SET last_token = granted, handed_to = NULL
         WHERE name = lease_name AND last_token < granted;
        IF FOUND THEN
            RETURN CASE WHEN commit_durably() THEN granted END;
        END IF;
    END IF;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION WHEN SQLSTATE 'LUNDO' OR numeric_value_out_of_range OR datetime_field_overflow THEN
    RETURN NULL;
END $$;

-- Takes leases without waiting in a queue.
-- Invariant: a try of a lease that another owner holds only reads.

-- Looks at a lease without a lock. Returns 'own', 'available' or 'unavailable'.
CREATE OR REPLACE FUNCTION lease_internal.prospect(lease_name text, claimant text, ticket uuid) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    lease lease_internal.lease_row := find_row(lease_name);
    instant timestamptz := clock_timestamp();
BEGIN
    IF NOT may_grant() THEN
        RETURN 'unavailable';
    ELSIF lease.expiry > instant THEN
        RETURN CASE WHEN holds(lease, claimant, NULL, instant) THEN 'own' ELSE 'unavailable' END;
    END IF;
    RETURN CASE WHEN is_awaited(lease_name, ticket) THEN 'unavailable' ELSE 'available' END;
END $$;

-- Takes or extends one lease. Waits only if the claimant holds it, and at most until the expiry.
CREATE OR REPLACE FUNCTION lease_internal.try(lease_name text, claimant text, ttl interval) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    outlook text;
BEGIN
    LOOP
        outlook := prospect(lease_name, claimant, NULL);
        EXIT WHEN outlook <> 'own';
        IF extend(lease_name, claimant, NULL, ttl) IS NOT NULL THEN
            RETURN true;
        END IF;
        PERFORM wait_for_row(lease_name, (find_row(lease_name)).expiry);
    END LOOP;
    IF outlook = 'unavailable' THEN
        RETURN false;
    END IF;
    RETURN grant_available(lease_name, claimant, ttl) IS NOT NULL;
END $$;

-- Takes or extends all leases, and returns their tokens. Or changes nothing, and returns a lease that prevents
-- this. With `only_new`, the claimant's own tenures prevent it, too.
CREATE OR REPLACE FUNCTION lease_internal.attempt_all(names text[], claimant text, ttl interval, only_new boolean,
                                                      ticket uuid, OUT tokens bigint[], OUT obstacle text)
LANGUAGE plpgsql AS $$
DECLARE
    wanted text[] COLLATE "C" := sorted(names);
    own text[] COLLATE "C";
    token_of jsonb := jsonb '{}';
BEGIN
    IF NOT may_grant() AND cardinality(wanted) > 0 THEN
        obstacle := wanted[1];
        RETURN;
    END IF;
    -- Looks at all leases first, so that most failed calls write nothing. A held lease comes before one that only has a
    -- queue. Otherwise calls for the same leases would drive each other from queue to queue.
    SELECT min(name) FILTER (WHERE only_new OR NOT holds(l, claimant, NULL, '-infinity')), array_agg(name)
      INTO obstacle, own FROM lease_row AS l WHERE name = ANY (wanted) AND expiry > clock_timestamp();
    IF obstacle IS NOT NULL THEN
        RETURN;
    ELSIF own IS NOT NULL THEN
        wanted := ARRAY(SELECT unnest(wanted) EXCEPT SELECT unnest(own) ORDER BY 1);
    END IF;
    -- A call stays in its queue while the lease has an open fence or change, for the same reason.
    SELECT q.name INTO obstacle FROM queue AS q
     WHERE cardinality(wanted) > 1 AND q.ticket = attempt_all.ticket
       AND gate_key(q.name) IN (SELECT key FROM gate_locks());
    IF NOT FOUND THEN
        SELECT name INTO obstacle FROM (SELECT DISTINCT name FROM queue WHERE name = ANY (wanted) OFFSET 0) AS q
         WHERE is_awaited(name, ticket);
    END IF;
    IF FOUND THEN
        RETURN;
    END IF;

    IF cardinality(wanted) > 0 THEN
        PERFORM require_room_for_gates(cardinality(wanted));
        obstacle := lock_available(wanted);
    END IF;
    IF obstacle IS NULL AND own IS NOT NULL THEN
        SELECT jsonb_object_agg(n, t), min(n) FILTER (WHERE t IS NULL) INTO token_of, obstacle
          FROM unnest(own, extend_all(own, array_fill(claimant, ARRAY[cardinality(own)]), NULL, ttl)) AS e (n, t);
    END IF;
    IF obstacle IS NOT NULL THEN
        RAISE SQLSTATE 'LUNDO';
    ELSIF cardinality(wanted) > 0 THEN
        token_of := token_of || start_tenures(wanted, claimant, caller(), ttl, false);
    END IF;
    tokens := ARRAY(SELECT (token_of -> n)::bigint FROM unnest(names) AS n);
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
END $$;

CREATE OR REPLACE FUNCTION lease_try(name text, owner text, ttl interval) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    holder text COLLATE "C";
    until timestamptz;
BEGIN
    IF is_plain_call(name, owner, ttl) IS NOT TRUE THEN
        ttl := checked_call('lease_try', name, owner, ttl);
    END IF;
    SELECT l.owner, l.expiry INTO holder, until FROM lease_row AS l WHERE l.name = lease_try.name COLLATE "C";
    IF until > clock_timestamp() AND holder IS DISTINCT FROM owner COLLATE "C" THEN
        RETURN false;
    END IF;
    IF FOUND AND holder IS NULL AND NOT has_fixed_snapshot() THEN
        IF may_grant() THEN
            IF grant_released(name COLLATE "C", owner, ttl, false) IS NOT NULL THEN
                RETURN true;
            END IF;
        END IF;
    END IF;
    RETURN try(name COLLATE "C", owner, ttl);
END $$;

CREATE OR REPLACE FUNCTION lease_try_any(names text[], owner text, ttl interval) RETURNS text
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names text[] COLLATE "C" := checked_names(names);
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    duration interval := checked_ttl(ttl);
    lease_name text COLLATE "C";
BEGIN
    PERFORM require_read_write('lease_try_any');
    -- The first available lease depends on the owner, so that owners do not all compete for the same one.
    FOR lease_name IN
        SELECT n FROM unnest(lease_names) WITH ORDINALITY AS given (n, i), prospect(n, claimant, NULL) AS outlook
         WHERE outlook <> 'unavailable'
         ORDER BY outlook <> 'own',
                  outlook <> 'own' AND i <= (hashtext(claimant) & 4294967295) % NULLIF(cardinality(lease_names), 0), i
    LOOP
        IF try(lease_name, claimant, duration) THEN
            RETURN lease_name;
        END IF;
    END LOOP;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION lease_try_all(names text[], owner text, ttl interval) RETURNS bigint[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names text[] COLLATE "C" := checked_names(names);
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    duration interval := checked_ttl(ttl);
    tokens bigint[];
    obstacle text COLLATE "C";
BEGIN
    PERFORM require_execute('function', 'lease_try'), require_read_write('lease_try_all');
    LOOP
        SELECT * INTO tokens, obstacle FROM attempt_all(lease_names, claimant, duration, false, NULL);
        EXIT WHEN obstacle IS NULL OR prospect(obstacle, claimant, NULL) <> 'own';
        PERFORM wait_for_row(obstacle, (find_row(obstacle)).expiry);
    END LOOP;
    RETURN tokens;
END $$;

-- The sessions to which a holder can hand its lease over: those that wait in lease_acquire.
-- Invariant: a session whose time is over either learns that it was chosen, or cannot be chosen any more.

-- Returns the place of the first candidate, or that of the successor if it waits with this role. Returns NULLs if
-- there is none. Skips sessions that are leaving. The lock still lets the chosen session confirm its place.
CREATE OR REPLACE FUNCTION lease_internal.choose_candidate(lease_name text, successor text, successors_role text,
                                                           OUT place lease_internal.confirmed_place)
LANGUAGE plpgsql AS $$
DECLARE
    processes integer[] := array_remove(living_processes(), pg_backend_pid());
    several_since timestamptz := (SELECT min(since) FROM confirmed_place
                                   WHERE name = lease_name AND pid = ANY (processes) AND owner IS NULL);
BEGIN
    SELECT * INTO place FROM confirmed_place
     WHERE name = lease_name AND pid = ANY (processes) AND owner IS NOT NULL
       AND CASE WHEN successor IS NULL THEN since < COALESCE(several_since, 'infinity')
                ELSE owner = successor AND role = successors_role END
     ORDER BY since LIMIT 1 FOR KEY SHARE SKIP LOCKED;
END $$;

-- Starts the tenure of the next owner. A candidate has 10 s to accept it. The caller holds the gate and the row.
-- Errors: LNONE in a recovery period, or if there is neither a successor nor a candidate.
CREATE OR REPLACE FUNCTION lease_internal.hand_over(lease lease_internal.lease_row, successor text, instant timestamptz)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    last_role text := COALESCE(lease.granted_to, caller());
    place lease_internal.confirmed_place := choose_candidate(lease.name, successor, last_role);
BEGIN
    IF NOT may_grant() OR (place.ticket IS NULL AND successor IS NULL) THEN
        RAISE SQLSTATE 'LNONE';
    ELSIF place.ticket IS NULL THEN
        PERFORM start_tenures(ARRAY[lease.name], successor, last_role, COALESCE(lease.ttl, lease.expiry - instant), true);
    ELSE
        PERFORM start_tenures(ARRAY[lease.name], place.owner, place.role, LEAST(place.ttl, '10 s'), true);
        UPDATE gate SET handed_to = place.ticket WHERE name = lease.name;
    END IF;
END $$;

-- Extends a tenure that a holder has begun for this ticket, and returns its token. Returns NULL if there is none.
CREATE OR REPLACE FUNCTION lease_internal.accept_hand_over(lease_name text, own_ticket uuid, claimant text,
                                                           duration interval)
RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    handed bigint := (SELECT last_token FROM gate WHERE name = lease_name AND handed_to = own_ticket);
BEGIN
    IF handed IS NULL THEN
        RETURN NULL;
    END IF;
    handed := extend(lease_name, claimant, handed, duration);
    UPDATE lease_row SET min_margin = NULL WHERE name = lease_name AND token = handed; -- this is not a late renewal
    RETURN handed;
END $$;

-- Keeps holders from choosing this ticket until the transaction ends. Returns true if a holder has already chosen it.
CREATE OR REPLACE FUNCTION lease_internal.withdraw_candidacy(lease_name text, own_ticket uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM queue WHERE ticket = own_ticket FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        RETURN EXISTS (SELECT FROM gate WHERE name = lease_name AND handed_to = own_ticket);
    END IF;
    RETURN EXISTS (SELECT FROM queue WHERE ticket = own_ticket);
END $$;

-- Ends tenures and cooling times. The kinds of a release are:
--   release   ends the tenure of the claimant
--   to queue  does the same, and begins a tenure of the first waiting session
--   reopen    ends the cooling time after a tenure of the caller's role
--   break     ends any tenure or cooling time
--   stale     ends a tenure that a failover has brought back, as a larger token proves. Its holder works until it
--             notices, so the lease cools until the old expiry.
-- Invariant: a release holds the gate, so that it commits after all fenced transactions of the tenure.

CREATE OR REPLACE FUNCTION lease_internal.require_last_role(lease lease_internal.lease_row) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT has_privileges_of(lease.granted_to) THEN
        RAISE insufficient_privilege USING MESSAGE = format('permission denied to reopen lease "%s"', lease.name),
            DETAIL = COALESCE('The lease was last granted to role "' || lease.granted_to || '".',
                              'The lease was not granted to any role.'),
            HINT = COALESCE('Use a role that has the privileges of role "' || lease.granted_to || '", or ask', 'Ask')
                   || ' an administrator to call lease_break().';
    END IF;
END $$;

-- Returns true if the lease has a tenure or cooling time that this kind of release may end.
CREATE OR REPLACE FUNCTION lease_internal.may_release(kind text, lease lease_internal.lease_row, claimant text,
                                                      token bigint, instant timestamptz)
RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    IF kind IN ('release', 'to queue') THEN
        RETURN holds(lease, claimant, token, instant) AND (kind = 'release' OR is_awaited(lease.name, NULL));
    ELSIF kind = 'stale' THEN
        RETURN (token > lease.token) IS TRUE AND NOT may_grant() AND holds(lease, lease.owner, NULL, instant);
    ELSIF kind = 'reopen' AND lease.owner IS NULL AND lease.expiry > instant THEN
        PERFORM require_last_role(lease);
        RETURN true;
    END IF;
    RETURN kind = 'break' AND (lease.expiry > instant) IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.write_release(kind text, lease lease_internal.lease_row, keep interval,
                                                        successor text, instant timestamptz)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    checks boolean[];
BEGIN
    IF kind = 'to queue' OR successor IS NOT NULL THEN
        PERFORM hand_over(lease, successor, instant);
        RETURN;
    ELSIF kind = 'break' THEN
        PERFORM log_end(lease, format('broken by role "%s"', caller()));
    END IF;
    IF lease.owner IS NOT NULL THEN
        lease.last_owner := lease.owner;
        lease.last_end := CASE WHEN kind = 'break' THEN 'broken' ELSE 'released' END;
    END IF;
    IF kind <> 'stale' THEN
        lease.expiry := GREATEST(instant, instant_after(COALESCE(lease.acquired_at, instant), keep, 'keep'));
    END IF;
    UPDATE lease_row
       SET owner = NULL, expiry = lease.expiry, last_owner = lease.last_owner, last_end = lease.last_end,
           session_pid = NULL, session_start = NULL
     WHERE name = lease.name
    RETURNING ARRAY[owner IS NULL AND expiry = lease.expiry AND token = lease.token] INTO checks;
    PERFORM confirm_writes(checks, 1);
    -- A new row version makes the fences of older snapshots fail.
    UPDATE gate SET last_token = last_token WHERE name = lease.name;
    IF NOT FOUND THEN
        INSERT INTO gate VALUES (lease.name);
    END IF;
END $$;

-- Returns false if there was nothing to end. A claimant then gets a WARNING with the reason.
CREATE OR REPLACE FUNCTION lease_internal.end_tenure(kind text, lease_name text, claimant text DEFAULT NULL,
    token bigint DEFAULT NULL, keep interval DEFAULT NULL, successor text DEFAULT NULL)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    lease lease_internal.lease_row;
    instant timestamptz;
    why record;
BEGIN
    LOOP
        lease := find_row(lease_name);
        instant := clock_timestamp();
        EXIT WHEN NOT may_release(kind, lease, claimant, token, instant);
        BEGIN
            PERFORM take_gate(lease_name);
            lease := try_row(lease_name);
            instant := clock_timestamp();
            IF may_release(kind, lease, claimant, token, instant) THEN
                PERFORM write_release(kind, lease, keep, successor, instant);
                RETURN true;
            END IF;
            RAISE SQLSTATE 'LUNDO';
        EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
            IF lease.name IS NULL THEN
                PERFORM wait_for_row(lease_name);
            END IF;
        WHEN SQLSTATE 'LNONE' THEN
            EXIT;
        END;
    END LOOP;

    PERFORM require_current_snapshot(lease_name);
    IF holds(lease, claimant, token, instant) THEN
        RAISE WARNING 'lease "%" was not handed over', lease_name USING DETAIL = CASE
            WHEN NOT may_grant() THEN 'The server is in a recovery period. The owner still holds the lease.'
            WHEN is_awaited(lease_name, NULL)
            THEN 'The first waiting session cannot accept the lease, for example because it waits for several leases.'
            ELSE 'No session waits for the lease. Its owner still holds it.' END;
    ELSIF claimant IS NOT NULL THEN
        why := refusal(lease, claimant, token, instant);
        RAISE WARNING 'lease "%" is %', lease_name, why.condition USING DETAIL = why.reason;
    END IF;
    RETURN false;
END $$;

CREATE OR REPLACE FUNCTION lease_release(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
#variable_conflict use_variable
DECLARE
    is_intact boolean;
BEGIN
    -- The usual release takes two statements. Each other case is undone, and left to end_tenure().
    IF keep IS NULL THEN
        BEGIN
            UPDATE lease_row AS l
               SET owner = NULL, expiry = clock_timestamp(), last_owner = l.owner, last_end = 'released',
                   session_pid = NULL, session_start = NULL
             WHERE l.name = (SELECT r.name FROM lease_row AS r
                              WHERE r.name = name COLLATE "C"
                                AND CASE WHEN r.owner = owner COLLATE "C" AND r.token = COALESCE(token, r.token)
                                              AND r.granted_to = caller() AND r.expiry > clock_timestamp()
                                         THEN try_gate(r.name) END
                                FOR NO KEY UPDATE SKIP LOCKED)
            RETURNING l.owner IS NULL INTO is_intact;
            IF is_intact THEN
                UPDATE gate AS g SET last_token = g.last_token WHERE g.name = name COLLATE "C";
                IF FOUND THEN
                    RETURN commit_durably();
                END IF;
            END IF;
            RAISE SQLSTATE 'LUNDO';
        EXCEPTION WHEN SQLSTATE 'LUNDO' OR read_only_sql_transaction THEN
        END;
    END IF;
    PERFORM checked_text(name, 'name'), checked_text(owner, 'owner');
    keep := checked_duration(keep, 'keep');
    PERFORM require_read_write('lease_release');
    RETURN end_tenure('release', name COLLATE "C", owner, token, keep);
END $$;

CREATE OR REPLACE FUNCTION lease_release_nowait(name text, owner text, keep interval DEFAULT NULL,
                                                token bigint DEFAULT NULL)
RETURNS boolean LANGUAGE sql COST 10000 SET lock_timeout = '10ms'
RETURN lease_release(name, owner, keep, token);

CREATE OR REPLACE FUNCTION lease_release_all(owner text) RETURNS text[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    lease_name text COLLATE "C";
    held text[];
    released text[] := ARRAY[]::text[];
BEGIN
    PERFORM require_read_write('lease_release_all');
    held := ARRAY(SELECT l.name FROM lease_row AS l
                   WHERE l.owner = claimant AND holds(l, claimant, NULL, clock_timestamp()) ORDER BY l.name);
    PERFORM require_room_for_gates(cardinality(held));
    FOREACH lease_name IN ARRAY held LOOP
        IF end_tenure('release', lease_name, claimant) THEN
            released := array_append(released, lease_name COLLATE "C");
        END IF;
    END LOOP;
    RETURN released;
END $$;

CREATE OR REPLACE FUNCTION lease_hand_over(name text, owner text, successor text DEFAULT NULL,
                                           token bigint DEFAULT NULL)
RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    next_owner text COLLATE "C" := CASE WHEN successor IS NOT NULL THEN checked_text(successor, 'successor') END;
BEGIN
    PERFORM require_read_write('lease_hand_over');
    RETURN end_tenure(CASE WHEN next_owner IS NULL THEN 'to queue' ELSE 'release' END,
                      lease_name, claimant, token, NULL, next_owner);
END $$;

CREATE OR REPLACE FUNCTION lease_reopen(name text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
BEGIN
    PERFORM require_read_write('lease_reopen');
    RETURN end_tenure('reopen', lease_name);
END $$;

CREATE OR REPLACE FUNCTION lease_break(name text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
BEGIN
    PERFORM require_intact_rights(), require_read_write('lease_break');
    RETURN end_tenure('break', lease_name);
END $$;

-- Does the tries or releases of several owners in one call. It handles the usual cases as sets, and then each other
-- case alone. The answer NULL means that the call has left this lease as it was.
-- Invariant: no call waits for a gate or a row, so the names need no order. lock_timeout ends the waits that SQL cannot
-- skip, such as that of an INSERT for an uncommitted row.
--
-- A session keeps plans that it made while the tables were small. So the functions for sets allow only index lookups.
-- Their joins use ANY, because a join with "=" could read a whole index.

-- Checks a call for a batch, which needs the right to call the function `single`. Returns false if all answers are NULL.
-- With a fixed snapshot, a call would have to wait for a row to see whether that row is current.
CREATE OR REPLACE FUNCTION lease_internal.begin_batch(single name, names text[], owners text[], times interval[], what text)
RETURNS boolean LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF names IS NULL OR owners IS NULL OR times IS NULL THEN
        PERFORM required(names, 'names'), required(owners, 'owners'), required(times, what);
    ELSIF GREATEST(array_ndims(names), array_ndims(owners), array_ndims(times)) > 1 THEN
        RAISE invalid_parameter_value USING MESSAGE = format('%s must have one dimension',
            CASE WHEN array_ndims(names) > 1 THEN 'names' WHEN array_ndims(owners) > 1 THEN 'owners' ELSE what END);
    ELSIF cardinality(owners) <> cardinality(names) OR cardinality(times) <> cardinality(names) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('names, owners and %s must have the same length', what);
    ELSIF current_setting('transaction_read_only') = 'on' THEN
        PERFORM require_read_write(single || '_each');
    ELSIF cardinality(names) = 0 THEN
        RETURN false;
    ELSIF cardinality(names) > current_setting('max_locks_per_transaction')::integer THEN
        PERFORM require_room_for_gates(cardinality(names));
    END IF;
    PERFORM require_execute('function', single);
    RETURN NOT has_fixed_snapshot();
END $$;

-- Takes the gate, and locks the row if there is one. Errors: LUNDO if another transaction has either.
CREATE OR REPLACE FUNCTION lease_internal.lock_at_once(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT try_gate(lease_name) THEN
        RAISE SQLSTATE 'LUNDO';
    ELSIF (try_row(lease_name)).name IS DISTINCT FROM (find_row(lease_name)).name THEN
        RAISE SQLSTATE 'LUNDO';
    END IF;
END $$;

-- Grants the leases that are released or have no row, and have no queue. Returns their tokens, and 0 for the leases
-- that another owner holds. Returns NULL for all others, and for a repeated name.
CREATE OR REPLACE FUNCTION lease_internal.grant_usual(names text[], owners text[], ttls interval[], OUT answers bigint[])
LANGUAGE plpgsql SET lock_timeout = '10ms' SET plan_cache_mode = force_generic_plan SET jit = off
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    before bigint := microseconds(clock_timestamp()) - 1; -- a token is this value plus the position of its name
    role text := caller();
    held integer[]; -- positions
    released integer[];
    missing integer[];
    written bigint;
    place integer;
BEGIN
    SELECT array_agg(i) FILTER (WHERE l.expiry > clock_timestamp() AND l.owner IS DISTINCT FROM owners[i]),
           array_agg(i) FILTER (WHERE l.expiry <= clock_timestamp() AND l.owner IS NULL),
           array_agg(i) FILTER (WHERE l.name IS NULL)
      INTO held, released, missing
      FROM (SELECT min(i)::integer AS i FROM unnest(names) WITH ORDINALITY AS given (name, i) GROUP BY name) AS first_of_name
           LEFT JOIN LATERAL (SELECT name, owner, expiry FROM lease_row WHERE name = names[i] OFFSET 0) AS l ON true
     WHERE is_plain_call(names[i], owners[i], ttls[i]) AND NOT EXISTS (SELECT FROM queue WHERE name = names[i] OFFSET 0);

    -- Each of the next statements has a snapshot that is newer than its gates.
    IF released IS NOT NULL THEN
        released := ARRAY(SELECT i FROM unnest(released) AS i WHERE try_gate(names[i]));
        WITH leases AS (
            UPDATE lease_row
               SET owner = owners[i], token = before + i, ttl = ttls[i], acquired_at = t, renewed_at = t,
                   expiry = t + ttls[i], granted_to = role, session_pid = NULL, session_start = NULL,
                   grants = grants + 1, min_margin = NULL
              FROM (SELECT unnest(released), clock_timestamp()) AS given (i, t)
             WHERE name = ANY (ARRAY(SELECT name FROM lease_row
                                      WHERE name = names[i] AND owner IS NULL AND expiry <= t AND token <= before
                                        FOR NO KEY UPDATE SKIP LOCKED))
            RETURNING i, owner = owners[i] AND expiry = t + ttls[i] AND token = before + i AS is_intact)
        UPDATE gate SET last_token = before + i, handed_to = NULL
          FROM leases WHERE name = ANY (ARRAY[names[i]]) AND is_intact AND last_token <= before;
        GET DIAGNOSTICS written = ROW_COUNT;
        IF written <> cardinality(released) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
    END IF;
    IF missing IS NOT NULL THEN
        missing := ARRAY(SELECT i FROM unnest(missing) AS i WHERE try_gate(names[i]));
        WITH gates AS (
            INSERT INTO gate SELECT names[i], before + i FROM unnest(missing) AS i
             WHERE before >= COALESCE((SELECT max(token) FROM purged), 0)
                ON CONFLICT DO NOTHING RETURNING name, last_token - before AS i, clock_timestamp() AS t
        ), leases AS (
            INSERT INTO lease_row (name, owner, expiry, token, granted_to, acquired_at, renewed_at, ttl, grants)
            SELECT name, owners[i], t + ttls[i], before + i, role, t, t, ttls[i], 1 FROM gates ON CONFLICT DO NOTHING
            RETURNING owner = owners[token - before] AND expiry = acquired_at + ttls[token - before] AS is_intact)
        SELECT count(*) INTO written FROM leases WHERE is_intact;
        IF written <> cardinality(missing) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
    END IF;

    answers := array_fill(NULL::bigint, ARRAY[cardinality(names)]);
    FOREACH place IN ARRAY COALESCE(held, '{}') LOOP
        answers[place] := 0;
    END LOOP;
    FOREACH place IN ARRAY COALESCE(released || missing, '{}') LOOP
        answers[place] := before + place;
    END LOOP;
    IF cardinality(released || missing) > 0 THEN
        PERFORM commit_durably();
    END IF;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR data_exception OR lock_not_available THEN
END $$;

-- Returns the answer for one try.
CREATE OR REPLACE FUNCTION lease_internal.try_unless_locked(lease_name text, claimant text, ttl interval) RETURNS bigint
LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
DECLARE
    granted bigint;
BEGIN
    ttl := checked_call('lease_try_each', lease_name, claimant, ttl);
    CASE prospect(lease_name, claimant, NULL)
    WHEN 'unavailable' THEN
        RETURN 0;
    WHEN 'own' THEN
        granted := extend(lease_name, claimant, NULL, ttl);
    ELSE
        PERFORM lock_at_once(lease_name);
        granted := grant_available(lease_name, claimant, ttl);
    END CASE;
    IF granted IS NULL THEN
        RAISE SQLSTATE 'LUNDO';
    END IF;
    RETURN granted;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR data_exception OR lock_not_available OR unique_violation THEN
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION lease_try_each(names text[], owners text[], ttls interval[]) RETURNS bigint[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    answers bigint[] := array_fill(NULL::bigint, ARRAY[COALESCE(cardinality(names), 0)]);
    i integer;
BEGIN
    IF NOT begin_batch('lease_try', names, owners, ttls, 'ttls') THEN
        RETURN answers;
    END IF;
    names := names[:]; -- a slice begins at index 1
    owners := owners[:];
    ttls := ttls[:];
    IF may_grant() THEN
        answers := COALESCE(grant_usual(names COLLATE "C", owners COLLATE "C", ttls), answers);
    END IF;
    FOREACH i IN ARRAY array_positions(answers, NULL) LOOP
        answers[i] := try_unless_locked(names[i] COLLATE "C", owners[i] COLLATE "C", ttls[i]);
    END LOOP;
    RETURN answers;
END $$;

-- Releases the leases that the caller's role holds, if they have no `keep`. Returns 1 for these, and NULL for all
-- others. Changes nothing if a release is repeated.
CREATE OR REPLACE FUNCTION lease_internal.release_usual(names text[], owners text[], keeps interval[], OUT answers bigint[])
LANGUAGE plpgsql SET lock_timeout = '10ms' SET plan_cache_mode = force_generic_plan SET jit = off
SET enable_seqscan = off SET enable_bitmapscan = off AS $$
DECLARE
    role text := caller();
    released integer[]; -- positions
    written bigint;
    place integer;
BEGIN
    released := ARRAY(
        SELECT i FROM generate_series(1, cardinality(names)) AS i
         WHERE keeps[i] IS NULL
           AND EXISTS (SELECT FROM lease_row
                        WHERE name = names[i] AND owner = owners[i] AND granted_to = role AND expiry > clock_timestamp()
                          FOR NO KEY UPDATE SKIP LOCKED));
    IF EXISTS (SELECT FROM unnest(released) AS i WHERE NOT try_gate(names[i])) THEN
        RAISE SQLSTATE 'LUNDO';
    ELSIF released <> '{}' THEN
        WITH leases AS (
            UPDATE lease_row SET owner = NULL, expiry = clock_timestamp(), last_owner = owner, last_end = 'released',
                                 session_pid = NULL, session_start = NULL
              FROM unnest(released) AS i WHERE name = ANY (ARRAY[names[i]])
            RETURNING i, owner IS NULL AS is_intact)
        UPDATE gate SET last_token = last_token FROM leases WHERE name = ANY (ARRAY[names[i]]) AND is_intact;
        GET DIAGNOSTICS written = ROW_COUNT;
        IF written <> cardinality(released) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
        PERFORM commit_durably();
    END IF;
    answers := array_fill(NULL::bigint, ARRAY[cardinality(names)]);
    FOREACH place IN ARRAY released LOOP
        answers[place] := 1;
    END LOOP;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR lock_not_available THEN
END $$;

-- Returns the answer for one release.
CREATE OR REPLACE FUNCTION lease_internal.release_unless_locked(lease_name text, claimant text, keep interval)
RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
BEGIN
    PERFORM checked_text(lease_name, 'name'), checked_text(claimant, 'owner');
    keep := checked_duration(keep, 'keep');
    IF holds(find_row(lease_name), claimant, NULL, clock_timestamp()) THEN
        PERFORM lock_at_once(lease_name);
    END IF;
    RETURN end_tenure('release', lease_name, claimant, NULL, keep)::integer;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR data_exception OR lock_not_available THEN
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION lease_release_each(names text[], owners text[], keeps interval[]) RETURNS bigint[]
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    answers bigint[] := array_fill(NULL::bigint, ARRAY[COALESCE(cardinality(names), 0)]);
    i integer;
BEGIN
    IF NOT begin_batch('lease_release', names, owners, keeps, 'keeps') THEN
        RETURN answers;
    END IF;
    names := names[:];
    owners := owners[:];
    keeps := keeps[:];
    answers := COALESCE(release_usual(names COLLATE "C", owners COLLATE "C", keeps), answers);
    FOREACH i IN ARRAY array_positions(answers, NULL) LOOP
        answers[i] := release_unless_locked(names[i] COLLATE "C", owners[i] COLLATE "C", keeps[i]);
    END LOOP;
    RETURN answers;
END $$;

-- The fence, and the trigger that requires it.
-- Invariant: a transaction that has passed a fence holds the gate until it ends, and sees all earlier tenures' writes.

-- Raises SQLSTATE LEASE unless the token is current. The caller does not have to know the owner.
CREATE OR REPLACE FUNCTION lease_internal.require_current_token(lease_name text, token bigint) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    lease lease_internal.lease_row;
    instant timestamptz;
BEGIN
    SELECT * INTO lease FROM lease_row WHERE name = lease_name;
    instant := clock_timestamp();
    IF token IS NOT NULL AND holds(lease, lease.owner, token, instant) THEN
        RETURN;
    END IF;
    PERFORM checked_text(lease_name, 'name'), required(token, 'token');
    PERFORM require_current_snapshot(lease_name);
    IF lease.owner IS NOT NULL AND lease.expiry > instant AND lease.token = token THEN
        RAISE SQLSTATE 'LEASE' USING MESSAGE = format('lease "%s" is held by role "%s"', lease_name, lease.granted_to),
            DETAIL = wrong_role(lease), HINT = 'Let all logins of an application use one role: ALTER ROLE .. SET role.';
    END IF;
    RAISE SQLSTATE 'LEASE' USING MESSAGE = format('token %s is not the current token of lease "%s"', token, lease_name),
        DETAIL = (refusal(lease, lease.owner, token, instant)).reason,
        HINT = 'Stop the work that the lease protects, because the lease was lost.';
END $$;

CREATE OR REPLACE FUNCTION lease_fence(name text, token bigint) RETURNS void
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := name;
    lease lease_row;
BEGIN
    IF pg_is_in_recovery() THEN -- a lock on a standby stops no grant
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot execute lease_fence() during recovery';
    ELSIF events() <> '' THEN
        BEGIN
            PERFORM require_current_token(lease_name, token);
        EXCEPTION WHEN serialization_failure THEN
            -- This transaction has held the gate since its first fence. So its snapshot can only lack renewals.
            lease := find_row(lease_name);
            IF NOT (remembers('fence', lease_name) AND holds(lease, lease.owner, token, '-infinity')) THEN
                RAISE;
            END IF;
        END;
        IF remembers('grant', lease_name) THEN
            RAISE serialization_failure USING
                MESSAGE = format('could not pass the fence of lease "%s": ', lease_name)
                          || 'the transaction''s snapshot is older than the grant',
                HINT = 'Take the lease before the transaction begins, and call lease_fence() in its first statement.';
        ELSIF remembers('fence', lease_name) THEN
            RETURN;
        END IF;
    END IF;
    -- Also checks the token before the gate, because a caller with an old token must not block other sessions.
    PERFORM require_current_token(lease_name, token), share_gate(lease_name),
            require_current_token(lease_name, token), remember('fence', lease_name);
END $$;

CREATE OR REPLACE FUNCTION lease_fenced() RETURNS trigger
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    IF TG_NARGS <> 1 THEN
        RAISE trigger_protocol_violated USING MESSAGE = format('trigger "%s" must name one lease', TG_NAME),
            HINT = 'Use EXECUTE FUNCTION lease_fenced(''lease_name'').';
    ELSIF TG_WHEN = 'INSTEAD OF' THEN
        RAISE trigger_protocol_violated USING
            MESSAGE = format('trigger "%s" must not be an INSTEAD OF trigger', TG_NAME),
            HINT = 'Create the trigger on the tables of the view.';
    ELSIF TG_LEVEL = 'STATEMENT' AND EXISTS (SELECT FROM pg_inherits WHERE inhparent = TG_RELID) THEN
        RAISE WARNING 'trigger "%" does not guard direct writes to the partitions or children of "%"',
                      TG_NAME, TG_TABLE_NAME USING
            HINT = CASE WHEN EXISTS (SELECT FROM pg_partitioned_table WHERE partrelid = TG_RELID)
                        THEN 'Create the trigger FOR EACH ROW, so that partitions inherit it.'
                        ELSE 'Create a trigger on each child table.' END;
    END IF;
    IF NOT remembers('fence', TG_ARGV[0]) THEN
        RAISE SQLSTATE 'LEASE' USING
            MESSAGE = format('cannot write to table "%s" without a fence of lease "%s"', TG_TABLE_NAME, TG_ARGV[0]),
            HINT = 'Call lease_fence() with the current token first, in the same transaction.';
    ELSIF TG_OP = 'DELETE' THEN
        RETURN OLD;
    END IF;
    RETURN NEW;
END $$;

-- Lets a call in a queue sleep until its turn. Each call holds a lock on its ticket during a round, and sleeps on the
-- ticket before it. Only the first call polls, because a holder keeps no lock on which it could sleep.
-- Invariant: a sleeping call has no lock on a table, and its round ends within a second.

-- Returns the lease for which the ticket waits, and the place before it except those of the `ignored` processes.
CREATE OR REPLACE FUNCTION lease_internal.look_ahead(own_ticket uuid, ignored integer[], OUT is_in_use boolean,
    OUT holder text, OUT held_since timestamptz, OUT ticket_before uuid, OUT pid_before integer)
LANGUAGE plpgsql AS $$
BEGIN
    LOCK TABLE lease_row IN ACCESS SHARE MODE; -- before the queue, as in a move
    SELECT l.expiry > clock_timestamp(), l.owner, l.acquired_at, p.ticket, p.pid
      INTO is_in_use, holder, held_since, ticket_before, pid_before
      FROM queue AS q
           LEFT JOIN LATERAL (SELECT expiry, owner, acquired_at FROM lease_row WHERE name = q.name OFFSET 0) AS l ON true
           LEFT JOIN LATERAL (SELECT ticket, pid FROM confirmed_place
                               WHERE name = q.name AND since < q.since AND pid <> ALL (ignored)
                               ORDER BY since DESC LIMIT 1) AS p ON true
     WHERE q.ticket = own_ticket;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
END $$;

-- Sleeps until the round of another call ends. Keeps no lock.
CREATE OR REPLACE FUNCTION lease_internal.wait_for_ticket(ticket uuid, longest interval) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM set_config('lock_timeout', GREATEST(ceil(date_part('epoch', longest) * 1000), 1)::text, true),
            pg_advisory_xact_lock_shared(19525, uuid_hash(ticket));
    RAISE SQLSTATE 'LUNDO';
EXCEPTION WHEN SQLSTATE 'LUNDO' OR lock_not_available THEN
END $$;

-- Returns 'released' if the call is the first in the queue of a released lease, 'look' for other news or without a
-- place, and 'none' at the end of the round. The first call's rounds end those of the others. So lock_timeout seldom
-- fires, which could hide a cancel request at the same instant.
CREATE OR REPLACE FUNCTION lease_internal.await_turn(own_ticket uuid, claimant text, time_left interval) RETURNS text
LANGUAGE plpgsql AS $$
DECLARE
    began timestamptz := clock_timestamp();
    waited interval;
    ignored integer[] := ARRAY[pg_backend_pid()];
    ahead record;
    last_ticket uuid;
    nap float8 := 0.001;
BEGIN
    PERFORM pg_try_advisory_xact_lock(19525, uuid_hash(own_ticket));
    LOOP
        ahead := look_ahead(own_ticket, ignored);
        waited := clock_timestamp() - began;
        IF ahead.ticket_before IS NULL AND ahead.is_in_use IS NOT TRUE THEN
            RETURN CASE WHEN NOT ahead.is_in_use AND ahead.holder IS NULL THEN 'released' ELSE 'look' END;
        ELSIF ahead.is_in_use AND ahead.holder = claimant THEN
            RETURN 'look';
        ELSIF waited < '0' OR waited >= LEAST(time_left, CASE WHEN ahead.ticket_before IS NULL THEN interval '400 ms'
                                                              ELSE '200 ms' END) THEN
            EXIT;
        ELSIF ahead.ticket_before IS NULL THEN -- a young tenure is likely to end soon
            PERFORM pg_sleep(GREATEST(0.0005, LEAST(0.02,
                (date_part('epoch', clock_timestamp()) - date_part('epoch', ahead.held_since)) / 10)));
        ELSIF nap > 0.004 AND ahead.pid_before <> ALL (living_processes()) THEN
            ignored := ignored || ahead.pid_before;
        ELSE
            IF ahead.ticket_before = last_ticket THEN -- that call is between two rounds
                PERFORM pg_sleep(nap);
                nap := LEAST(nap * 2, 0.05);
            END IF;
            last_ticket := ahead.ticket_before;
            PERFORM wait_for_ticket(last_ticket, LEAST(time_left, '900 ms') - waited);
        END IF;
    END LOOP;
    RETURN 'none';
END $$;

-- The procedures that wait. They look at the lease in rounds, and sleep in between.
-- Invariant: a CALL commits only its own transaction. It then commits after each round, so that other sessions see its
-- place in the queue, and it keeps no snapshot.
--
-- A procedure that commits can have neither SECURITY DEFINER nor a search_path. So these procedures qualify each name,
-- and call a function for each round. All roles can call these functions, which therefore check the caller's rights.

-- Returns the message of a COMMIT where the server allows none, in the language of the session.
CREATE OR REPLACE FUNCTION lease_internal.refusal_to_commit() RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    COMMIT;
EXCEPTION WHEN invalid_transaction_termination THEN
    RETURN SQLERRM;
END $$;

-- Finds out whether the calling procedure may commit, without a commit.
CREATE OR REPLACE PROCEDURE lease_internal.may_commit(OUT may boolean)
LANGUAGE plpgsql AS $$
BEGIN
    -- This fails because of the exception block. If it would fail anyway, the message is another one.
    COMMIT;
EXCEPTION WHEN invalid_transaction_termination THEN
    may := SQLERRM OPERATOR(pg_catalog.<>) lease_internal.refusal_to_commit();
END $$;

-- Finds out whether the client has sent the CALL outside of a transaction block, and its arguments have written
-- nothing. `context` is the call stack of that procedure.
CREATE OR REPLACE PROCEDURE lease_internal.owns_transaction(context text, OUT owns boolean)
LANGUAGE plpgsql AS $$
BEGIN
    CALL lease_internal.may_commit(owns);
    owns := owns AND pg_catalog.strpos(context, E'\n') OPERATOR(pg_catalog.=) 0
        AND pg_catalog.pg_current_xact_id_if_assigned() IS NULL;
END $$;

-- Returns the seconds until the next round, or NULL if the time is over. The pause grows with the time that the call
-- has waited, and is `place` times as long at its limits.
CREATE OR REPLACE FUNCTION lease_internal.pause(lease_name text, began timestamptz, wait interval, place integer)
RETURNS float8 LANGUAGE plpgsql AS $$
DECLARE
    waited interval := clock_timestamp() - began;
    length interval := LEAST(LEAST(place, 10) * interval '50 ms', place * interval '2 ms' + waited / 10);
BEGIN
    IF waited >= wait THEN
        RETURN NULL;
    END IF;
    PERFORM require_current_snapshot(lease_name);
    RETURN date_part('epoch', LEAST(wait, waited + length) - waited);
END $$;

-- Tries to take all leases. Otherwise a call with a ticket waits in the queue of the first lease that prevents this.
CREATE OR REPLACE FUNCTION lease_internal.acquire_round(is_joint boolean, names text[], owner text, ttl interval,
    only_new boolean, began timestamptz, wait interval, ticket uuid, OUT tokens bigint[], OUT seconds float8)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names text[] COLLATE "C" := names;
    claimant text COLLATE "C" := owner;
    duration interval := ttl;
    routine text COLLATE "C" := CASE WHEN is_joint THEN 'lease_acquire_all' ELSE 'lease_acquire' END;
    obstacle text COLLATE "C";
    granted bigint;
    news text;
BEGIN
    IF (cardinality(names) = 1 AND is_plain_call(names[1], owner, ttl)) IS NOT TRUE OR wait < '0' THEN
        lease_names := checked_names(names);
        claimant := checked_text(owner, 'owner');
        duration := checked_ttl(ttl);
        PERFORM not_negative(wait, 'wait'), require_read_write(routine);
    END IF;
    PERFORM require_execute('procedure', routine);
    IF is_joint THEN
        PERFORM require_execute('function', 'lease_try');
    END IF;
    IF ticket IS NOT NULL THEN
        news := await_turn(ticket, claimant, LEAST(wait, '36500 days') - (clock_timestamp() - began));
    END IF;
    IF news = 'released' AND NOT is_joint AND NOT has_fixed_snapshot() AND may_grant() THEN
        granted := grant_released(lease_names[1], claimant, duration, true);
    END IF;
    IF granted IS NULL THEN
        SELECT * INTO tokens, obstacle FROM attempt_all(lease_names, claimant, duration, only_new, ticket);
        granted := accept_hand_over(lease_names[1], ticket, claimant, duration);
    END IF;
    IF granted IS NOT NULL THEN
        tokens := ARRAY[granted];
    ELSIF obstacle IS NOT NULL THEN
        seconds := pause(obstacle, began, wait, 1);
        -- A session that a holder has chosen just before the deadline waits for the commit.
        IF seconds IS NULL THEN
            IF withdraw_candidacy(obstacle, ticket) THEN
                seconds := pause(obstacle, began, wait + '1 s', 1);
            END IF;
        ELSIF news = 'none' OR (ticket IS NOT NULL AND seconds < 0.003) THEN -- the next round sleeps by itself
            seconds := 0;
        END IF;
    END IF;
    IF seconds IS NULL THEN
        PERFORM leave_queue(ticket);
    ELSIF ticket IS NOT NULL THEN
        PERFORM stay_in_queue(obstacle, ticket, CASE WHEN NOT is_joint THEN claimant END, duration);
    END IF;
END $$;

CREATE OR REPLACE PROCEDURE lease_internal.acquire(context text, is_joint boolean, names text[], owner text,
                                                   ttl interval, only_new boolean, wait interval, OUT tokens bigint[])
LANGUAGE plpgsql AS $$
DECLARE
    began pg_catalog.timestamptz := pg_catalog.clock_timestamp();
    commits boolean;
    ticket pg_catalog.uuid;
    seconds pg_catalog.float8 := 0;
BEGIN
    CALL lease_internal.owns_transaction(context COLLATE pg_catalog."C", commits);
    ticket := CASE WHEN commits THEN pg_catalog.gen_random_uuid() END;
    WHILE seconds IS NOT NULL LOOP
        IF commits THEN
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        END IF;
        BEGIN
            PERFORM pg_catalog.pg_sleep(seconds);
            SELECT * INTO tokens, seconds
              FROM lease_internal.acquire_round(is_joint, names, owner, ttl, only_new, began, wait, ticket);
        EXCEPTION WHEN query_canceled OR OTHERS THEN
            IF commits THEN
                PERFORM lease_internal.leave_queue(ticket);
                COMMIT;
            END IF;
            RAISE;
        END;
    END LOOP;
END $$;

CREATE OR REPLACE PROCEDURE lease_acquire(name text, owner text, ttl interval, wait interval DEFAULT NULL,
                                          INOUT token bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    context pg_catalog.text;
    only_new boolean := (token OPERATOR(pg_catalog.=) '-1') IS TRUE;
    tokens bigint[];
BEGIN
    GET DIAGNOSTICS context = PG_CONTEXT;
    CALL lease_internal.acquire(context, false, ARRAY[name], owner, ttl, only_new, wait, tokens);
    token := tokens[1];
END $$;

CREATE OR REPLACE PROCEDURE lease_acquire_all(names text[], owner text, ttl interval, wait interval DEFAULT NULL,
                                              INOUT tokens bigint[] DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    context pg_catalog.text;
BEGIN
    GET DIAGNOSTICS context = PG_CONTEXT;
    CALL lease_internal.acquire(context, true, names, owner, ttl, false, wait, tokens);
END $$;

CREATE OR REPLACE FUNCTION lease_internal.watch_round(name text, known bigint, began timestamptz, wait interval,
                                                      OUT token bigint, OUT seconds float8)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
    lease lease_row;
BEGIN
    PERFORM not_negative(wait, 'wait'), require_execute('procedure', 'lease_watch');
    IF pg_is_in_recovery() THEN
        RAISE read_only_sql_transaction USING MESSAGE = 'cannot execute lease_watch() during recovery';
    END IF;
    lease := find_row(lease_name);
    token := CASE WHEN lease.owner IS NOT NULL AND lease.expiry > clock_timestamp() THEN lease.token END;
    IF token IS NOT DISTINCT FROM known THEN
        seconds := pause(lease_name, began, wait, 2);
    END IF;
END $$;

CREATE OR REPLACE PROCEDURE lease_watch(name text, known bigint, wait interval DEFAULT NULL,
                                        INOUT token bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    began pg_catalog.timestamptz := pg_catalog.clock_timestamp();
    context pg_catalog.text COLLATE pg_catalog."C";
    commits boolean;
    seconds pg_catalog.float8 := 0;
BEGIN
    GET DIAGNOSTICS context = PG_CONTEXT;
    CALL lease_internal.owns_transaction(context, commits);
    WHILE seconds IS NOT NULL LOOP
        IF commits THEN
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        END IF;
        PERFORM pg_catalog.pg_sleep(seconds);
        SELECT * INTO token, seconds FROM lease_internal.watch_round(name, known, began, wait);
    END LOOP;
END $$;

-- Sets the notes of holders.
-- Invariant: a note has the token of its tenure, so that it ends with the tenure.

-- Deletes the notes with a smaller token, except those that another transaction has locked.
CREATE OR REPLACE FUNCTION lease_internal.delete_notes(lease_name text, before bigint) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM note_row
     WHERE name = lease_name
       AND token IN (SELECT token FROM note_row WHERE name = lease_name AND token < before FOR UPDATE SKIP LOCKED);
END $$;

CREATE OR REPLACE FUNCTION lease_set_note(name text, owner text, note text, token bigint DEFAULT NULL) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
#variable_conflict use_column
DECLARE
    lease_name text COLLATE "C" := checked_text(name, 'name');
    claimant text COLLATE "C" := checked_text(owner, 'owner');
    new_note text := checked_length(note, 'note', 1000);
    lease lease_row := find_row(lease_name);
BEGIN
    PERFORM require_read_write('lease_set_note');
    IF NOT holds(lease, claimant, token, clock_timestamp()) THEN
        PERFORM require_current_snapshot(lease_name);
        RETURN false;
    END IF;
    PERFORM delete_notes(lease_name, lease.token);
    INSERT INTO note_row VALUES (lease_name, lease.token, new_note)
        ON CONFLICT (name, token) DO UPDATE SET note = EXCLUDED.note;
    RETURN true;
END $$;

-- Deletes the rows of leases that have been available for some time.
-- Invariant: the table `purged` keeps the largest token of these leases, so that their next tokens are larger.

CREATE OR REPLACE FUNCTION lease_internal.is_idle(lease lease_internal.lease_row, idle interval) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN has_next_token(lease.token) AND CASE WHEN isfinite(lease.expiry)
        THEN clock_timestamp() - lease.expiry >= idle ELSE lease.expiry IS DISTINCT FROM 'infinity' END;
END $$;

-- Purges those of these leases that are idle, and returns their number. Also deletes the gates of rows that were
-- deleted manually.
CREATE OR REPLACE FUNCTION lease_internal.purge_names(idle interval, given text[], OUT deleted bigint)
LANGUAGE plpgsql AS $$
DECLARE
    largest bigint;
    names text[] COLLATE "C" := given;
BEGIN
    PERFORM require_intact_rights();
    -- A purge takes no gates, which would fill the lock table. The next grant still has to wait for a fence.
    PERFORM pg_advisory_xact_lock_shared(gate_key('')); -- tells a try why the row is locked
    names := ARRAY(SELECT n FROM unnest(names) AS n
                    WHERE gate_key(n) NOT IN (SELECT key FROM gate_locks() WHERE pid IS DISTINCT FROM pg_backend_pid()));
    WITH gone AS (
        DELETE FROM lease_row WHERE name = ANY (ARRAY(
            SELECT name FROM lease_row AS l WHERE name = ANY (names) AND is_idle(l, idle) FOR UPDATE SKIP LOCKED))
        RETURNING token)
    SELECT count(*), max(token) INTO deleted, largest FROM gone;
    names := ARRAY(SELECT unnest(names) EXCEPT SELECT name FROM lease_row WHERE name = ANY (names));
    PERFORM delete_notes(name, LEAST(token, 9223372036854775806) + 1) FROM note_row AS n
      WHERE name = ANY (names) AND NOT EXISTS (SELECT FROM lease_row WHERE name = n.name OFFSET 0);
    WITH gone AS (
        DELETE FROM gate WHERE name = ANY (ARRAY(SELECT name FROM gate WHERE name = ANY (names) FOR UPDATE SKIP LOCKED))
        RETURNING last_token)
    SELECT GREATEST(largest, max(last_token)) INTO largest FROM gone;
    IF largest > (SELECT COALESCE(max(token), 0) FROM purged) THEN
        DELETE FROM purged
         WHERE (token, id) IN (SELECT token, id FROM purged WHERE token < largest FOR UPDATE SKIP LOCKED);
        INSERT INTO purged VALUES (largest);
    END IF;
END $$;

-- Purges the next `size` leases after the name `after`. NULL stands for all of them. Returns the last name, or NULL at
-- the end of the table.
CREATE OR REPLACE FUNCTION lease_internal.purge(idle interval, size integer, INOUT after text, OUT deleted bigint)
LANGUAGE plpgsql AS $$
DECLARE
    names text[] COLLATE "C" := ARRAY(
        (SELECT name FROM lease_row WHERE name > after COLLATE "C" ORDER BY name LIMIT size)
        UNION
        (SELECT name FROM gate WHERE name > after COLLATE "C" ORDER BY name LIMIT size)
        ORDER BY name LIMIT size);
BEGIN
    after := names[size];
    deleted := purge_names(idle, names);
END $$;

CREATE OR REPLACE FUNCTION dist_lock_purge_leases(names text[], idle interval) RETURNS bigint
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM checked_names(names), not_negative(required(idle, 'idle'), 'idle'),
            require_execute('procedure', 'lease_purge_batches'), require_read_write('lease_purge_prefix');
    RETURN purge_names(idle, names);
END $$;

CREATE OR REPLACE FUNCTION lease_purge(idle interval) RETURNS bigint
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM not_negative(required(idle, 'idle'), 'idle'), require_read_write('lease_purge');
    RETURN (purge(idle, NULL, '')).deleted;
END $$;

-- A round of lease_purge_batches(), as in wait.sql.
CREATE OR REPLACE FUNCTION lease_internal.purge_round(idle interval, commits boolean, INOUT after text,
                                                      OUT deleted bigint)
LANGUAGE plpgsql SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM require_execute('procedure', 'lease_purge_batches'), not_negative(required(idle, 'idle'), 'idle'),
            require_read_write('lease_purge_batches');
    IF NOT commits THEN
        RAISE invalid_transaction_termination USING
            MESSAGE = 'lease_purge_batches() cannot run inside a transaction block',
            DETAIL = 'The procedure commits after each batch of rows.',
            HINT = 'Call it outside of a transaction block, or use the function lease_purge().';
    END IF;
    SELECT * INTO after, deleted FROM purge(idle, 500, after);
END $$;

CREATE OR REPLACE PROCEDURE lease_purge_batches(idle interval, INOUT deleted bigint DEFAULT NULL)
LANGUAGE plpgsql AS $$
DECLARE
    last_name pg_catalog.text := '';
    in_batch bigint;
    commits boolean;
BEGIN
    CALL lease_internal.may_commit(commits);
    deleted := 0;
    WHILE last_name IS NOT NULL LOOP
        -- At a stricter level, a try of an old name would end the purge.
        IF commits AND pg_catalog.current_setting('transaction_isolation') OPERATOR(pg_catalog.<>) 'read committed' THEN
            COMMIT;
            SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
        END IF;
        SELECT * INTO last_name, in_batch FROM lease_internal.purge_round(idle, commits, last_name);
        deleted := deleted OPERATOR(pg_catalog.+) in_batch;
        COMMIT;
    END LOOP;
END $$;

-- The functions for attached leases, which need code in the server.

CREATE OR REPLACE FUNCTION lease_attach(name text, owner text) RETURNS boolean
LANGUAGE plpgsql COST 10000 AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'attached leases need the extension "lease"',
        DETAIL = 'The functions of lease-hosted.sql have no background worker that could renew a lease.',
        HINT = 'Use "leasectl run" or a client library, or call lease_renew() from a second connection.';
END $$;

-- No lease is attached to the session.
CREATE OR REPLACE FUNCTION lease_detach(name text, owner text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM checked_text(name, 'name'), checked_text(owner, 'owner'), require_read_write('lease_detach');
    RETURN false;
END $$;

-- The views leases, lease_waiters and lease_recovery.
-- Invariant: the views are defined as in the extension. Only the search for waiting sessions differs.

-- Names no lease for a fence or change. pg_locks has only a hash of the name, and a search would read the whole table.
CREATE OR REPLACE FUNCTION lease_activity(OUT name text, OUT pid integer, OUT kind text, OUT waits_since timestamptz)
RETURNS SETOF record
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    IF pg_is_in_recovery() THEN -- a standby cannot read the queue, which is unlogged
        RETURN;
    END IF;
    RETURN QUERY
        SELECT p.name, p.pid, 'acquire', p.since FROM confirmed_place AS p
         WHERE p.pid IN (SELECT unnest(living_processes()));
    RETURN QUERY
        SELECT NULL, l.pid, CASE WHEN bool_and(l.is_fence) THEN 'fence' ELSE 'busy' END, NULL::timestamptz
          FROM (SELECT g.virtualtransaction, g.pid, g.mode = 'ShareLock' AND g.key <> gate_key('') AS is_fence
                  FROM gate_locks() AS g
                UNION ALL
                SELECT r.virtualtransaction, r.pid, NULL FROM pg_locks AS r JOIN pg_database AS d ON d.oid = r.database
                 WHERE d.datname = current_database() AND r.relation = 'lease_row'::regclass
                   AND r.mode IN ('RowShareLock', 'RowExclusiveLock')) AS l
         GROUP BY l.virtualtransaction, l.pid;
END $$;

CREATE OR REPLACE VIEW lease_waiters AS
SELECT a.name,
       a.pid,
       a.kind,
       CASE WHEN a.kind OPERATOR(pg_catalog.=) 'acquire'
            THEN pg_catalog.row_number() OVER (PARTITION BY a.name, a.kind ORDER BY a.waits_since NULLS FIRST, a.pid)
       END AS position,
       COALESCE(a.waits_since, s.xact_start) AS since
FROM lease_activity() AS a
     LEFT JOIN pg_catalog.pg_stat_activity AS s ON s.pid OPERATOR(pg_catalog.=) a.pid;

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

CREATE OR REPLACE VIEW lease_recovery AS
SELECT ends_at, ends_at OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp() AS remaining
FROM lease_recovery_end() AS ends_at
WHERE ends_at IS NOT NULL;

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
                       OR pg_catalog.pg_has_role(lease_internal.caller(), to_regrole(quote_ident(d.granted_to)), 'USAGE')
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
        PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
    PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
        PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
        CALL lease_purge_batches(older_than, leases);
    END IF;
    WHILE after IS NOT NULL LOOP
        COMMIT;
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED; -- at a stricter level, a change of an old run would end the purge
        SET LOCAL search_path = pg_catalog, pg_temp;
        PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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
        PERFORM set_config('search_path', schema::regnamespace::text || ', pg_temp', true) FROM lease_internal.home();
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

SET LOCAL search_path = pg_catalog, pg_temp;

-- The procedures with which the owner decides who may use leases.
-- Invariant: a role that may call a public routine may also call the internal routines that it needs for that.

-- Returns the roles with which Supabase, Neon and PostgREST serve the visitors of a web API.
CREATE OR REPLACE FUNCTION lease_internal.web_roles() RETURNS SETOF oid
LANGUAGE sql STABLE AS $$
    SELECT oid FROM pg_roles WHERE rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon')
$$;

-- Returns the rights of other roles than the owner. `role` is the grantee as GRANT names it.
CREATE OR REPLACE FUNCTION lease_internal.rights()
RETURNS TABLE (kind text, object text, name text, privilege text, grantee oid, role text)
LANGUAGE sql STABLE AS $$
    SELECT o.kind, o.object, o.name, a.privilege_type, a.grantee,
           CASE WHEN a.grantee = 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END
      FROM lease_internal.home(), lease_internal.objects(home.schema) AS o, aclexplode(o.acl) AS a
     WHERE a.grantee <> o.owner
$$;

-- Runs DDL, and keeps Citus from sending it to the workers.
CREATE OR REPLACE FUNCTION lease_internal.run_each(commands text[]) RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    propagation text := current_setting('citus.enable_ddl_propagation', true);
BEGIN
    PERFORM set_config('citus.enable_ddl_propagation', 'off', true) WHERE propagation = 'on';
    EXECUTE array_to_string(commands, '; ');
    PERFORM set_config('citus.enable_ddl_propagation', 'on', true) WHERE propagation = 'on';
END $$;

-- The procedures run with the rights of their caller: see wait.sql.
CREATE OR REPLACE FUNCTION lease_internal.share_internals() RETURNS void
LANGUAGE sql SET search_path = lease_internal, pg_temp AS $$
    SELECT run_each(ARRAY(
        SELECT DISTINCT format('GRANT USAGE ON SCHEMA lease_internal TO %1$s; GRANT EXECUTE ON ROUTINE'
            ' refusal_to_commit, may_commit, owns_transaction, acquire, acquire_round, leave_queue, watch_round,'
            ' purge_round, caller, home, script_version, max_ttl, recovery_grace TO %1$s', role)
          FROM rights() WHERE kind = 'SCHEMA' OR (kind = 'ROUTINE' AND name IS NOT NULL)))
$$;

CREATE OR REPLACE FUNCTION lease_internal.warn_of_web_roles() RETURNS void
LANGUAGE plpgsql SET search_path = lease_internal, pg_temp AS $$
DECLARE
    roles text := (
        SELECT string_agg(DISTINCT web::regrole::text, ', ') FROM web_roles() AS web, rights() AS r, home()
         WHERE CASE WHEN r.name IS NULL THEN r.kind = 'TABLE' ELSE has_schema_privilege(web, home.schema, 'USAGE') END
           AND CASE WHEN r.grantee = 0 THEN true ELSE pg_has_role(web, r.grantee, 'USAGE') END);
BEGIN
    IF roles IS NOT NULL THEN
        RAISE WARNING 'roles of a web API have rights on the leases: %', roles USING
            DETAIL = 'A visitor may be able to stop every job, and to read all names and notes.',
            HINT = 'Run CALL lease_internal.admit(''role'') for each application, '
                   'and then CALL lease_internal.lock_down().';
    END IF;
END $$;

-- Lets a role take and see leases, but not break or purge them. The name "public" stands for all roles.
CREATE OR REPLACE PROCEDURE lease_internal.admit(role name)
LANGUAGE plpgsql SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM run_each(ARRAY(
        SELECT format('GRANT USAGE ON SCHEMA %s TO %I', home.schema::regnamespace, role) FROM home()
         WHERE NOT has_schema_privilege(required(role, 'role'), home.schema, 'USAGE')
        UNION ALL
        SELECT format('GRANT %s ON %s %s TO %I', privileges, kind, object, role)
          FROM home(), objects(home.schema) JOIN public_names() USING (name) WHERE privileges IS NOT NULL));
    PERFORM share_internals();
END $$;

-- Takes all rights from PUBLIC and from the roles of a web API. Errors: 55006 if a holder would lose its lease.
CREATE OR REPLACE PROCEDURE lease_internal.lock_down()
LANGUAGE plpgsql SET search_path = lease_internal, pg_temp AS $$
DECLARE
    holder name;
BEGIN
    PERFORM share_internals();
    PERFORM run_each(ARRAY(SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object, role)
                             FROM rights() WHERE grantee = 0 OR grantee IN (SELECT web_roles())));
    SELECT r.rolname INTO holder FROM home(), objects(home.schema) AS o, pg_roles AS r
     WHERE r.rolname IN (SELECT granted_to FROM lease_row WHERE owner IS NOT NULL AND expiry > clock_timestamp())
       AND r.oid NOT IN (SELECT web_roles())
       AND CASE WHEN o.name = 'lease_renew' THEN NOT has_function_privilege(r.oid, o.object, 'EXECUTE') END;
    IF FOUND THEN
        RAISE object_in_use USING MESSAGE = format('role "%s" holds a lease, and could not renew it', holder),
            HINT = format('Run CALL lease_internal.admit(%L) first, or break its leases.', holder);
    END IF;
    PERFORM warn_of_web_roles();
END $$;

-- A session keeps the plans that it made while the tables were small. They have to use the indexes all the same.
PERFORM lease_internal.run_each(ARRAY(
    SELECT format('ALTER FUNCTION %s SET enable_seqscan = off SET jit = off SET plan_cache_mode = force_generic_plan',
                  oid::regprocedure)
      FROM pg_proc
     WHERE prosecdef
       AND (pronamespace = 'lease_internal'::regnamespace OR oid IN (SELECT lease_internal.public_routines(target)))));
END IF;

-- Sets the rights on new objects. A new installation has the rights of the extension, unless the server has roles of a
-- web API. Then only its owner has rights.
-- Invariant: a later run of the script keeps the rights that an administrator has given on public objects.

IF old_objects IS NULL OR (installed IS NOT NULL AND lease_internal.has_lost_rights()) THEN
    old_objects := '{}';
END IF;

-- Default privileges may have given each new object to other roles.
PERFORM lease_internal.run_each(ARRAY(
    SELECT DISTINCT format('REVOKE ALL ON %s %s FROM %s CASCADE', kind, object, role) FROM lease_internal.rights()
     WHERE COALESCE(name, object) <> ALL (old_objects)));

DECLARE
    heir record;
BEGIN
    FOR heir IN SELECT * FROM lease_internal.public_names() WHERE old_objects <> '{}' AND name <> ALL (old_objects) LOOP
        PERFORM lease_internal.run_each(ARRAY(
            SELECT format('GRANT %s ON %s %s TO %s', COALESCE(heir.privileges, m.privilege), o.kind, o.object, m.role)
              FROM lease_internal.objects(target) AS o, lease_internal.rights() AS m
             WHERE o.name = heir.name AND m.name = heir.model
               AND (heir.privileges IS NULL OR m.privilege IN ('SELECT', 'EXECUTE'))));
    END LOOP;
END;

PERFORM lease_internal.run_each(ARRAY(
    -- With more than its listed privileges on such a view, a role could change the runs of other roles.
    SELECT format('REVOKE %s ON %s FROM %s CASCADE', r.privilege, r.object, r.role)
      FROM lease_internal.rights() AS r JOIN lease_internal.public_names() AS n USING (name)
     WHERE name LIKE 'dist_lock_%_run' AND r.kind = 'TABLE' AND r.privilege <> 'SELECT' AND strpos(n.privileges, r.privilege) = 0
    UNION ALL -- a role that could dump the internal tables still can
    SELECT format('GRANT SELECT ON %s TO %s', o.object, m.role)
      FROM lease_internal.rights() AS m, (VALUES ('lease_internal.timeline')) AS o (object)
     WHERE o.object <> ALL (old_objects) AND m.object = 'lease_internal.gate' AND m.privilege = 'SELECT'
    UNION ALL
    SELECT format('GRANT %s ON %s %s TO PUBLIC', n.privileges, o.kind, o.object)
      FROM lease_internal.objects(target) AS o JOIN lease_internal.public_names() AS n USING (name)
     WHERE old_objects = '{}' AND n.privileges IS NOT NULL AND NOT EXISTS (SELECT FROM lease_internal.web_roles())));

-- With this right, the schema never looks as after a restore without privileges.
GRANT USAGE ON SCHEMA lease_internal TO pg_monitor;
PERFORM lease_internal.share_internals();

PERFORM set_config('client_min_messages', settings ->> 'client_min_messages', true);
IF old_objects = '{}' AND EXISTS (SELECT FROM lease_internal.web_roles()) THEN
    RAISE NOTICE 'only role "%" may use leases, because the server has roles of a web API', current_user USING
        HINT = 'To admit the role of an application, run CALL lease_internal.admit(''role'').';
END IF;
PERFORM lease_internal.warn_of_web_roles();

EXECUTE format('SELECT %s.lease_recovery_end()', target); -- after a restore, this begins the recovery period
PERFORM set_config(key, value, true) FROM jsonb_each_text(settings) WHERE value <> current_setting(key, true);
END $script$;
-- +migrate StatementEnd
