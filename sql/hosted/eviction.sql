-- Terminates the sessions whose idle fenced transactions block an expired lease, as src/lease/eviction.hpp describes.
-- Invariant: callers borrow the owner's privilege to signal only for a session that has fenced this very lease.

-- Returns the other transactions that hold the gate. A prepared one has no PID. A fence has also read the table `gate`,
-- which tells it from an application's advisory lock with the same key.
CREATE OR REPLACE FUNCTION lease_internal.gate_holders(lease_name text)
RETURNS TABLE (pid integer, is_exclusive boolean, is_fence boolean) LANGUAGE sql AS $$
    SELECT pid, bool_or(mode = 'ExclusiveLock'), bool_and(mode <> 'ExclusiveLock') AND bool_or(locktype = 'relation')
      FROM pg_locks
     WHERE granted AND pid IS DISTINCT FROM pg_backend_pid()
       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
       AND (relation = 'lease_internal.gate'::regclass
            OR locktype = 'advisory' AND objsubid = 1
               AND (classid::bigint << 32 | objid::bigint) = (SELECT lease_internal.gate_key(lease_name)))
     GROUP BY pid HAVING bool_or(locktype = 'advisory')
$$;

-- Returns whether the owner may see and signal this session, and how long it had been idle in a transaction at
-- `instant`, which is zero in any other state. Both are NULL if it has exited.
CREATE OR REPLACE FUNCTION lease_internal.session_state(process integer, instant timestamptz,
                                                        OUT may_terminate boolean, OUT idle interval)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT (a.state <> 'disabled' AND (pg_has_role(r.oid, 'USAGE') OR pg_has_role('pg_signal_backend', 'USAGE'))
            AND (NOT r.rolsuper OR (SELECT rolsuper FROM pg_roles WHERE rolname = current_user))) IS TRUE,
           CASE WHEN a.state LIKE 'idle in transaction%' THEN GREATEST(instant - a.state_change, '0') ELSE '0' END
      INTO may_terminate, idle
      FROM pg_stat_get_activity(process) AS a LEFT JOIN pg_roles AS r ON r.oid = a.usesysid;
END $$;

-- Returns the sessions that fence the lease, and how much longer each has to stay idle before it counts as silent. The
-- caller reads `instant` first. A session that has been idle since before then cannot have changed its locks since, and
-- cannot be a new process that has reused a PID.
CREATE OR REPLACE FUNCTION lease_internal.open_fences(lease_name text, ttl interval, instant timestamptz)
RETURNS TABLE (process integer, may_terminate boolean, time_left interval) LANGUAGE plpgsql AS $$
DECLARE
    processes integer[] := ARRAY(SELECT pid FROM gate_holders(lease_name) WHERE is_fence AND pid IS NOT NULL);
BEGIN
    PERFORM pg_stat_clear_snapshot();
    RETURN QUERY SELECT p, s.may_terminate, GREATEST(ttl, '10 s') - s.idle
                   FROM unnest(processes) AS p, session_state(p, instant) AS s WHERE s.idle IS NOT NULL;
    PERFORM pg_stat_clear_snapshot(); -- or the caller's transaction would keep ours
END $$;

-- Terminates those of the sessions that are still silent. Returns false, and does nothing, if the tenure has not expired
-- after all, or if they may have fenced another lease. It keeps no lock.
CREATE OR REPLACE FUNCTION lease_internal.terminate_silent(lease_name text, token bigint, processes integer[],
                                                           instant timestamptz, OUT is_due boolean)
LANGUAGE plpgsql SET client_min_messages = error AS $$
DECLARE
    lease lease_internal.lease_row;
    process integer;
    idle interval;
BEGIN
    -- The row lock reveals an uncommitted renewal, and makes a later one find the lease expired. Any role can read the
    -- seed and construct a name that shares a gate, so only a scan proves whose fences these are.
    lease := try_row(lease_name);
    is_due := CASE WHEN lease.token = token AND lease.expiry <= instant
                   THEN NOT EXISTS (SELECT FROM lease_internal.lease_row
                                     WHERE owner IS NOT NULL AND name <> lease_name
                                       AND gate_key(name) = (SELECT gate_key(lease_name)))
                   ELSE false END;
    IF is_due THEN
        FOREACH process IN ARRAY processes LOOP
            PERFORM pg_stat_clear_snapshot();
            idle := (session_state(process, instant)).idle;
            IF (CASE WHEN idle >= GREATEST(lease.ttl, '10 s') THEN pg_terminate_backend(process) END) THEN
                RAISE LOG 'terminating process % because its fence blocks expired lease "%"', process, lease_name USING
                    DETAIL = format('The session had been idle in its transaction for %s s.',
                                    round(extract(epoch FROM idle), 1));
            END IF;
        END LOOP;
        PERFORM pg_stat_clear_snapshot();
    END IF;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
END $$;

-- Waits up to a second, and returns true if the sessions have released the gate. It also waits for whoever was queued
-- for the gate, such as the old holder's release, which now gets it only to find that the lease has expired.
CREATE OR REPLACE FUNCTION lease_internal.wait_for_exit(lease_name text, processes integer[], OUT have_exited boolean)
LANGUAGE plpgsql AS $$
DECLARE
    began pg_catalog.timestamptz := clock_timestamp();
    is_taken boolean;
BEGIN
    LOOP
        PERFORM pg_sleep(0.005);
        SELECT bool_or(pid = ANY (processes)) IS NOT TRUE, bool_or(is_exclusive) IS TRUE INTO have_exited, is_taken
          FROM gate_holders(lease_name);
        EXIT WHEN have_exited AND NOT is_taken OR clock_timestamp() - began NOT BETWEEN '0' AND '1 s';
    END LOOP;
END $$;

-- Warns at most once in 30 s for each tenure and session, because waiters poll many times a second. The session
-- remembers its last warnings in a setting, so do not call this in a block that rolls back.
CREATE OR REPLACE FUNCTION lease_internal.warn_of_open_fence(lease_name text, token bigint, expiry timestamptz,
                                                             process integer)
RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    warned pg_catalog.text := COALESCE(current_setting('lease_internal.warned', true), '');
    warning pg_catalog.text := format('(%s %s)', token,
                                      floor((date_part('epoch', clock_timestamp()) - date_part('epoch', expiry)) / 30));
BEGIN
    IF strpos(warned, warning) = 0 THEN
        PERFORM set_config('lease_internal.warned', right(warned || warning, 10000), false);
        RAISE WARNING 'an open fence blocks expired lease "%"', lease_name USING
            DETAIL = format('Role "%s", which owns the lease functions, cannot see or terminate %s.',
                            current_user, COALESCE('process ' || process, 'other sessions')),
            HINT = format('Terminate the session if its client is gone. To automate that for all but superusers, run '
                          'GRANT pg_read_all_stats, pg_signal_backend TO %I.', current_user);
    END IF;
END $$;

-- Call this after an attempt has failed and released its locks. Returns true if silent sessions have exited, so that
-- another attempt is worthwhile. It does nothing under a fixed snapshot, which could hide a lease that shares the gate.
CREATE OR REPLACE FUNCTION lease_internal.evict_silent_fences(lease_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    instant pg_catalog.timestamptz := clock_timestamp();
    lease lease_internal.lease_row := find_row(lease_name);
    silent integer[];
    out_of_reach integer;
BEGIN
    IF (lease.owner IS NOT NULL AND lease.expiry <= instant) IS NOT TRUE OR has_fixed_snapshot() THEN
        RETURN false;
    END IF;
    BEGIN
        SELECT array_agg(process) FILTER (WHERE may_terminate AND time_left <= '0'),
               min(process) FILTER (WHERE NOT may_terminate)
          INTO silent, out_of_reach FROM open_fences(lease_name, lease.ttl, instant);
        IF out_of_reach IS NOT NULL THEN
            PERFORM warn_of_open_fence(lease_name, lease.token, lease.expiry, out_of_reach);
        END IF;
        RETURN CASE WHEN silent IS NULL THEN false
                    WHEN terminate_silent(lease_name, lease.token, silent, instant)
                    THEN wait_for_exit(lease_name, silent) ELSE false END;
    EXCEPTION WHEN insufficient_privilege THEN -- an administrator has revoked a function, or protects that role
        PERFORM warn_of_open_fence(lease_name, lease.token, lease.expiry, COALESCE(out_of_reach, silent[1]));
        RETURN false;
    END;
END $$;
