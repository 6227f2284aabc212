-- Creates the tables, at the first run of the script.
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
    ) WITH (fillfactor = 40, vacuum_truncate = off,
            autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000);
    COMMENT ON TABLE dist_lock IS 'One row for each lease. Use lease_try() and the view "leases".';

    CREATE TABLE IF NOT EXISTS dist_lock_note (name text COLLATE "C", token bigint, note text, PRIMARY KEY (name, token));
    COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note().';

    -- The functions reach both tables through views. So their search_path needs no schema in which other roles may
    -- create objects.
    CREATE VIEW lease_internal.lease_row AS SELECT * FROM ONLY dist_lock;
    CREATE VIEW lease_internal.note_row AS SELECT * FROM ONLY dist_lock_note;

    -- A lease has a row in both of these tables, or in neither: see gate.sql.
    CREATE TABLE lease_internal.entrance (name text COLLATE "C" PRIMARY KEY) WITH (vacuum_truncate = off);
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

IF installed IS NULL OR installed OPERATOR(pg_catalog.<) '{1,2}' THEN
    -- Returns the schema of the public objects. It returns a table, so that the planner puts it inline.
    CREATE FUNCTION lease_internal.home() RETURNS TABLE (schema oid) STABLE
    RETURN (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = 'dist_lock'::regclass::oid);
END IF;
