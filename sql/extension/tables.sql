-- The tables and sequences of the leases.
-- Invariant: the columns of dist_lock keep their order, because the library finds them by position.

CREATE TABLE dist_lock (
    name          text COLLATE "C" NOT NULL
                  CHECK (pg_catalog.octet_length(name) OPERATOR(pg_catalog.>=) 1
                     AND pg_catalog.octet_length(name) OPERATOR(pg_catalog.<=) 255),
    owner         text COLLATE "C"
                  CHECK (pg_catalog.octet_length(owner) OPERATOR(pg_catalog.>=) 1
                     AND pg_catalog.octet_length(owner) OPERATOR(pg_catalog.<=) 255),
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
    last_end      text COLLATE "C",
    PRIMARY KEY (name)
)
USING heap
WITH (
    -- Each page has room for a second version of all its rows, so that their renewal in one transaction stays HOT.
    fillfactor = 40,
    -- Dead rows come with calls, not with the size of the table.
    autovacuum_vacuum_scale_factor = 0,
    autovacuum_vacuum_threshold = 5000,
    -- To truncate the table, VACUUM would block all calls.
    vacuum_truncate = off
);
-- The keeper finds attached leases through this index. Other leases have no entry, so their renewals stay HOT.
CREATE INDEX dist_lock_session ON dist_lock (session_pid) WHERE session_pid IS NOT NULL;
COMMENT ON TABLE dist_lock IS 'One row for each lease. Read it through the functions and views of the extension "lease". Rows that were inserted or changed manually are valid, too.';
COMMENT ON COLUMN dist_lock.name IS 'Name of the lease, 1 to 255 bytes, compared byte by byte.';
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
COMMENT ON COLUMN dist_lock.session_start IS 'Start time of the session in session_pid. PostgreSQL reuses process IDs, so both columns identify the session.';
COMMENT ON COLUMN dist_lock.grants IS 'How many times the lease was acquired.';
COMMENT ON COLUMN dist_lock.takeovers IS
'How many times the lease was acquired after its previous holder had let it expire.';
COMMENT ON COLUMN dist_lock.min_margin IS
'Shortest time to expiry at any renewal since the lease was last acquired; NULL before the first renewal. Use it to choose the TTL.';
COMMENT ON COLUMN dist_lock.last_owner IS 'Most recent owner that is recorded as having released or lost the lease.';
COMMENT ON COLUMN dist_lock.last_end IS 'How last_owner stopped holding the lease: released, expired or broken.';

-- A note has the token of its tenure, so that it ends with the tenure. It is not in dist_lock, where it would
-- make each renewal write a larger row, and an uncommitted note would delay renewals.
CREATE TABLE dist_lock_note (
    name  text COLLATE "C",
    token bigint,
    note  text,
    PRIMARY KEY (name, token)
);
COMMENT ON TABLE dist_lock_note IS 'The notes of lease_set_note(). The view "leases" shows those of current holders.';
COMMENT ON COLUMN dist_lock_note.name IS 'Name of the lease.';
COMMENT ON COLUMN dist_lock_note.token IS 'Fencing token of the holder that set the note.';
COMMENT ON COLUMN dist_lock_note.note IS 'The note, or NULL if it was removed.';

SELECT pg_catalog.pg_extension_config_dump('dist_lock'::pg_catalog.regclass, '');
SELECT pg_catalog.pg_extension_config_dump('dist_lock_note'::pg_catalog.regclass, '');

-- The sequence starts at the clock, in microseconds since 1970. So tokens also rise after DROP EXTENSION, and after a
-- restore into a new database. It is not dumped, because a restore would set it back.
CREATE SEQUENCE dist_lock_token AS bigint CACHE 1;
COMMENT ON SEQUENCE dist_lock_token IS 'The fencing tokens of all leases. Never set it back.';
SELECT pg_catalog.setval('dist_lock_token'::pg_catalog.regclass,
    (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp())
        OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8);

-- The registers of the recovery period: see doc/internals/recovery.md.
CREATE SEQUENCE dist_lock_grace AS bigint;
COMMENT ON SEQUENCE dist_lock_grace IS
'The length of the next recovery period in microseconds: the longest lease.recovery_grace that was in use. Reset it with ALTER SEQUENCE .. RESTART.';

CREATE UNLOGGED SEQUENCE dist_lock_recovery AS bigint MINVALUE -9223372036854775807 START WITH 0;
COMMENT ON SEQUENCE dist_lock_recovery IS
'Internal. Detects a crash, failover or restore, which resets this unlogged sequence. Otherwise holds a time in microseconds since 2000: if positive, when a session checked for a recovery, and if negative, when the recovery period ends.';
SELECT pg_catalog.setval('dist_lock_recovery'::pg_catalog.regclass,
    ((pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.-) 946684800.0::pg_catalog.float8)
        OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8);
