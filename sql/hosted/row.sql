-- Reads and locks a lease's row, and verifies writes to it. A missing row is returned with NULL in all fields.
-- Invariant: a call locks a row before it decides to change it, and reads the clock after taking the lock.

CREATE OR REPLACE FUNCTION lease_internal.find_row(lease_name text, OUT lease lease_internal.lease_row)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO lease FROM lease_internal.lease_row WHERE name = lease_name;
END $$;

-- Locks the row and returns it. A row that another transaction has locked looks like a missing one.
CREATE OR REPLACE FUNCTION lease_internal.try_row(lease_name text, OUT lease lease_internal.lease_row)
LANGUAGE plpgsql AS $$
BEGIN
    SELECT * INTO lease FROM lease_internal.lease_row WHERE name = lease_name FOR NO KEY UPDATE SKIP LOCKED;
END $$;

-- Waits for the transactions that have locked the row, and keeps no lock. Returns at `until` in any case, and fails if
-- lock_timeout expires first.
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
    PERFORM FROM lease_internal.lease_row WHERE name = lease_name FOR NO KEY UPDATE;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION
    WHEN SQLSTATE 'LUNDO' THEN
    WHEN lock_not_available THEN
        IF NOT ends_earlier THEN
            RAISE;
        END IF;
END $$;

-- Raises 40001 if the lease has changed since the transaction's snapshot. Otherwise a call could wrongly tell a holder
-- that it has lost the lease, or wait for a change that it can never see. The probe is ON CONFLICT, which finds the
-- newest row version without locking it. A row lock would make other sessions' attempts fail.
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
        INSERT INTO lease_internal.lease_row (name, token) VALUES (lease_name, 0) ON CONFLICT (name) DO NOTHING;
        IF FOUND AND is_visible THEN
            RAISE serialization_failure USING MESSAGE = 'could not serialize access due to concurrent delete';
        END IF;
        RAISE SQLSTATE 'LUNDO';
    EXCEPTION
        WHEN SQLSTATE 'LUNDO' THEN
        WHEN lock_not_available THEN
            -- Committed changes may precede the uncommitted one. If so, locking the visible version raises 40001.
            BEGIN
                PERFORM try_row(lease_name);
                RAISE SQLSTATE 'LUNDO';
            EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
            END;
    END;
END $$;

-- Makes the commit wait for the WAL flush and synchronous standbys. Returns true, so that it fits into an expression.
CREATE OR REPLACE FUNCTION lease_internal.commit_durably() RETURNS boolean
LANGUAGE sql AS $$
    SELECT CASE WHEN current_setting('synchronous_commit') IN ('on', 'remote_apply') THEN true
                ELSE set_config('synchronous_commit', 'on', true) IS NOT NULL END
$$;

-- Verifies that no trigger or rule has altered or suppressed a write, and makes the commit durable. `checks` says for
-- each written row whether its owner, expiry and token are as intended. Errors: 27000.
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
