-- The recovery period, during which no lease is granted.
-- Invariant: acquisitions flush the WAL, so only a new timeline or a restored dump can have lost one. A restart starts
-- no recovery period.
--
-- The first call on a timeline records in the table `timeline` when the period ends. Each setting has its own rows:
--   recovery_grace   named after the timeline. Any unknown timeline starts a period, and so does a restored dump.
--   failover_grace   named after the timeline and the database, so that a copy of an idle template does not mistake the
--                    template's last timeline for its own past. Only a promotion starts a period.
-- If a name has several rows, -infinity wins, and otherwise the latest end, because configure() cannot lengthen the period
-- in a row that is not committed yet.

-- Returns the timeline ID in eight hexadecimal digits, followed by the system identifier.
CREATE OR REPLACE FUNCTION lease_internal.current_timeline() RETURNS text
LANGUAGE sql AS $$
    SELECT left(pg_walfile_name(pg_current_wal_lsn()), 8) || (pg_control_system()).system_identifier::text
$$;

-- Returns the name of the row for failover_grace, or NULL on a server that hides its timeline, as Aurora does.
CREATE OR REPLACE FUNCTION lease_internal.timeline_of_database() RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN concat(current_timeline(), '/', (SELECT oid FROM pg_database WHERE datname = current_database()));
EXCEPTION
    WHEN insufficient_resources OR program_limit_exceeded THEN
        RAISE; -- a caller could provoke these to skip the period
    WHEN OTHERS THEN
        RETURN NULL;
END $$;

-- Tells leasectl doctor whether the owner can see the timeline.
CREATE OR REPLACE FUNCTION lease_internal.sees_timeline() RETURNS boolean
LANGUAGE sql SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
    SELECT timeline_of_database() IS NOT NULL
$$;

-- Returns true if this installation was in use on another timeline of the same cluster.
CREATE OR REPLACE FUNCTION lease_internal.has_changed_timeline(here text) RETURNS boolean
LANGUAGE sql AS $$
    SELECT EXISTS (SELECT FROM lease_internal.timeline
                    WHERE name <> here AND substr(name, 9) = substr(here, 9) AND noted_in = tableoid)
$$;

-- Returns when the server began to accept writes, or NULL unless the owner has pg_read_all_stats.
CREATE OR REPLACE FUNCTION lease_internal.writable_since() RETURNS timestamptz
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT backend_start FROM pg_stat_activity WHERE backend_type = 'walwriter');
EXCEPTION
    WHEN insufficient_resources OR program_limit_exceeded THEN
        RAISE; -- a caller could provoke these to skip the period
    WHEN OTHERS THEN
        RETURN NULL;
END $$;

-- Returns true if the server has been a standby since its start. If it does not say so, only the first timeline rules
-- that out.
CREATE OR REPLACE FUNCTION lease_internal.may_have_been_standby(here text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    RETURN pg_last_wal_receive_lsn() IS NOT NULL;
EXCEPTION WHEN OTHERS THEN
    RETURN left(here, 8) <> '00000001';
END $$;

-- Returns the earlier of `instant` and the result of the previous call on this timeline. A rollback does not undo that,
-- so callers that roll back after a refusal cannot start a new period after every checkpoint. The sequence holds the
-- timeline ID above 32 bits of seconds, which are rounded up.
CREATE OR REPLACE FUNCTION lease_internal.remember_earliest(here text, instant timestamptz) RETURNS timestamptz
LANGUAGE plpgsql AS $$
DECLARE
    timeline_bits bigint := ('x' || left(here, 8))::bit(32)::bigint << 32;
BEGIN
    instant := LEAST(instant, (SELECT to_timestamp(last_value - timeline_bits) FROM lease_internal.promoted_by
                                WHERE last_value >> 32 = timeline_bits >> 32));
    PERFORM setval('lease_internal.promoted_by', timeline_bits + ceil(extract(epoch FROM instant))::bigint);
    RETURN instant;
-- The transaction may be read-only, and some releases of PostgreSQL damage a new unlogged sequence in a promotion.
EXCEPTION WHEN OTHERS THEN
    RETURN instant;
END $$;

-- Returns the time of the last checkpoint if that was on this timeline, and the next XID at that time.
CREATE OR REPLACE FUNCTION lease_internal.last_checkpoint(here text, OUT instant timestamptz, OUT next_xid xid)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT c.checkpoint_time + '1 s', split_part(c.next_xid, ':', 2)::xid INTO instant, next_xid
      FROM pg_control_checkpoint() AS c WHERE left(c.redo_wal_file, 8) = left(here, 8);
EXCEPTION WHEN OTHERS THEN -- the server hides it
END $$;

-- Returns the earliest time that is known to follow the failover or restore. The current time alone would not do,
-- because the first call would be refused even hours later. The WAL writer's start counts only after a failover,
-- because a server can be older than a restored dump. For the same reason, a checkpoint counts after a restore only if
-- it is newer than the restored rows.
CREATE OR REPLACE FUNCTION lease_internal.recovery_start(here text) RETURNS timestamptz
LANGUAGE plpgsql AS $$
BEGIN
    IF has_changed_timeline(here) THEN
        RETURN remember_earliest(here, LEAST(clock_timestamp(), writable_since(), (last_checkpoint(here)).instant));
    END IF;
    RETURN LEAST(clock_timestamp(), (SELECT instant FROM last_checkpoint(here)
                                      WHERE age(next_xid) < (SELECT min(age(xmin)) FROM timeline)));
END $$;

-- Raises 40001 if configure() has changed the end of this period since the transaction's snapshot. Keeps no lock.
CREATE OR REPLACE FUNCTION lease_internal.require_current_period(here text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    IF has_fixed_snapshot() AND current_setting('transaction_read_only') = 'off' THEN
        PERFORM FROM timeline WHERE name = here FOR SHARE SKIP LOCKED;
        RAISE SQLSTATE 'LUNDO';
    END IF;
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
END $$;

-- Returns the end of one setting's period on this timeline, even if that has passed, and records it.
CREATE OR REPLACE FUNCTION lease_internal.period_end(here text, grace interval, follows_restore boolean)
RETURNS timestamptz LANGUAGE plpgsql STRICT AS $$
DECLARE
    ends_at pg_catalog.timestamptz;
    may_be_stale boolean;
BEGIN
    SELECT grants_from, xmax <> '0' INTO ends_at, may_be_stale FROM timeline
     WHERE name = here AND noted_in = tableoid ORDER BY NULLIF(grants_from, '-infinity') DESC NULLS FIRST LIMIT 1;
    IF FOUND THEN
        IF may_be_stale THEN
            PERFORM require_current_period(here);
        END IF;
        RETURN ends_at;
    ELSIF follows_restore OR has_changed_timeline(here) THEN
        ends_at := recovery_start(here) + grace;
    ELSE
        PERFORM set_config('lease_internal.is_first_call', 'on', true);
        -- If the server was a standby, it may have missed the real first call, with its row.
        ends_at := CASE WHEN may_have_been_standby(here) THEN writable_since() + grace END;
    END IF;
    IF current_setting('transaction_read_only') = 'off' THEN
        INSERT INTO timeline VALUES (here, COALESCE(ends_at, '-infinity'));
    END IF;
    RETURN ends_at;
END $$;

-- Returns the end of the recovery period, or NULL outside one.
CREATE OR REPLACE FUNCTION lease_internal.recovery_end() RETURNS timestamptz
LANGUAGE plpgsql AS $$
DECLARE
    ends_at pg_catalog.timestamptz;
BEGIN
    IF pg_is_in_recovery() THEN
        RETURN NULL;
    END IF;
    -- A move locks lease_row before `timeline`, and the opposite order would deadlock.
    LOCK TABLE lease_internal.lease_row IN ACCESS SHARE MODE;
    -- This setting comes first, because recovery_start() takes the newest row for one of the restored dump.
    IF recovery_grace() > '0' THEN
        ends_at := period_end(current_timeline(), recovery_grace(), follows_restore => true);
    END IF;
    ends_at := GREATEST(ends_at, period_end(timeline_of_database(), failover_grace(), follows_restore => false));
    RETURN CASE WHEN ends_at > clock_timestamp() THEN ends_at END;
END $$;

-- Returns true if this session can never be in a period again, because only a standby changes its timeline without a
-- restart. Call it after recovery_end() has returned NULL.
CREATE OR REPLACE FUNCTION lease_internal.is_end_final() RETURNS boolean
LANGUAGE sql AS $$
    -- A rollback may still remove the database's first row, without which the next failover would go unnoticed.
    SELECT NOT pg_is_in_recovery() AND current_setting('lease_internal.is_first_call', true) IS DISTINCT FROM 'on'
$$;

-- Returns -infinity if this session will find no period in force, and otherwise infinity. It is IMMUTABLE so that each
-- cached plan asks only once, which makes the check free. A plan must not cache the end of a period, which configure() can
-- postpone, because an open transaction need not notice an invalidation.
CREATE OR REPLACE FUNCTION lease_internal.no_period_from() RETURNS timestamptz
LANGUAGE plpgsql IMMUTABLE AS $$
BEGIN
    -- The first test keeps a promotion from slipping in between the other two.
    IF NOT pg_is_in_recovery() AND recovery_end() IS NULL AND is_end_final() THEN
        RETURN timestamptz '-infinity';
    END IF;
    RETURN timestamptz 'infinity';
END $$;

-- The slow path of may_grant(). After the period, it discards the session's plans, so that new ones no longer call it.
CREATE OR REPLACE FUNCTION lease_internal.has_period_ended() RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF recovery_end() IS NOT NULL THEN
        RETURN false;
    ELSIF is_end_final() THEN
        BEGIN
            DISCARD PLANS;
        EXCEPTION WHEN insufficient_privilege THEN -- in a security-restricted operation, such as REFRESH MATERIALIZED VIEW
        END;
    END IF;
    RETURN true;
END $$;

-- Returns false in a recovery period.
CREATE OR REPLACE FUNCTION lease_internal.may_grant() RETURNS boolean
LANGUAGE sql AS $$
    SELECT lease_internal.no_period_from() = '-infinity' OR lease_internal.has_period_ended()
$$;

-- Tells the client why its attempt was refused. The server does not log a NOTICE by default.
CREATE OR REPLACE FUNCTION lease_internal.notify_of_recovery_period() RETURNS void
LANGUAGE plpgsql AS $$
DECLARE
    ends_at pg_catalog.timestamptz := CASE WHEN NOT may_grant() THEN recovery_end() END;
BEGIN
    IF ends_at IS NOT NULL THEN
        RAISE NOTICE object_not_in_prerequisite_state USING MESSAGE = format('leases are granted again at %s', ends_at),
            DETAIL = 'No lease can be acquired until then. The server may have lost track of leases in a failover or '
                     'restore, and is waiting for them to expire.';
    END IF;
END $$;

-- The libraries call this with every attempt.
CREATE OR REPLACE FUNCTION lease_recovery_end() RETURNS timestamptz
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    RETURN CASE WHEN NOT may_grant() THEN recovery_end() END;
END $$;

-- Adds a row instead of changing the period's rows, so that it waits for no transaction, and also overrides the rows that
-- others have yet to commit.
CREATE OR REPLACE FUNCTION lease_skip_recovery() RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp SET client_min_messages = error AS $$
DECLARE
    ends_at pg_catalog.timestamptz;
BEGIN
    PERFORM require_intact_rights(), require_read_write('lease_skip_recovery');
    PERFORM recovery_end(); -- records the periods of both settings, in their order
    ends_at := period_end(timeline_of_database(), failover_grace(), follows_restore => false);
    IF (ends_at > clock_timestamp()) IS NOT TRUE THEN
        RETURN false;
    END IF;
    INSERT INTO timeline VALUES (timeline_of_database(), '-infinity');
    RAISE LOG 'recovery period of leases was skipped by role "%"', caller() USING
        DETAIL = format('It would have ended at %s.', ends_at);
    RETURN true;
END $$;
