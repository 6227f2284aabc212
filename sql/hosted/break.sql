-- Breaks a lease. The wait for its fences is divided into rounds, between which silent sessions are terminated.
-- Invariant: lock_timeout limits all rounds together.

-- Returns how long to wait for the gate before a fence can count as silent, and leaves the deadlock detector time to run.
-- While the lease is held, new fences get in when a round ends. Each round then lasts as long as the whole wait since
-- `began`, so that one eventually outlasts the open fences.
CREATE OR REPLACE FUNCTION lease_internal.break_round_time(lease_name text, began timestamptz) RETURNS interval
LANGUAGE plpgsql AS $$
DECLARE
    instant pg_catalog.timestamptz := clock_timestamp();
    lease lease_internal.lease_row := find_row(lease_name);
    until_silent interval := (SELECT min(time_left) FROM open_fences(lease_name, lease.ttl, instant));
    until_expired interval := LEAST(GREATEST(lease.expiry, instant), instant + '1 min') - instant;
BEGIN
    RETURN GREATEST(LEAST(GREATEST(COALESCE(until_silent, '10 s'), until_expired), '1 min'),
                    CASE WHEN lease.expiry > instant THEN instant - began END,
                    current_setting('deadlock_timeout')::interval + '100 ms');
END $$;

-- Runs one round, and returns NULL if that times out before `gives_up_at`. Errors: 55P03 at that time.
CREATE OR REPLACE FUNCTION lease_internal.break_round(lease_name text, token bigint, began timestamptz, gives_up_at timestamptz)
RETURNS boolean LANGUAGE plpgsql SET lock_timeout = 0 AS $$
DECLARE
    round_time interval := break_round_time(lease_name, began);
    time_left interval := gives_up_at - clock_timestamp();
BEGIN
    PERFORM set_config('lock_timeout',
                       GREATEST(ceil(date_part('epoch', LEAST(round_time, time_left, '1 day')) * 1000), 1)::text, true);
    RETURN end_tenure('break', lease_name, NULL, token);
EXCEPTION WHEN lock_not_available THEN
    IF time_left <= round_time THEN
        RAISE;
    END IF;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION lease_break(name text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name pg_catalog.text COLLATE pg_catalog."C" := checked_text(name, 'name');
    began pg_catalog.timestamptz := clock_timestamp();
    gives_up_at pg_catalog.timestamptz := began + NULLIF(current_setting('lock_timeout'), '0')::interval;
    lease lease_internal.lease_row;
    holders pg_catalog.text;
    is_fenced boolean;
    is_broken boolean;
BEGIN
    PERFORM require_intact_rights(), require_read_write('lease_break');
    lease := find_row(lease_name);
    SELECT string_agg(COALESCE('process ' || pid, 'a prepared transaction'), ', ' ORDER BY pid), bool_or(is_fence)
      INTO holders, is_fenced FROM gate_holders(lease_name);
    IF (lease.expiry > clock_timestamp() OR lease.owner IS NOT NULL AND is_fenced) IS NOT TRUE THEN
        RETURN end_tenure('break', lease_name);
    ELSIF holders IS NOT NULL THEN
        RAISE NOTICE 'waiting for transactions that use lease "%"', lease_name USING
            DETAIL = format('The call waits for %s.', holders);
    END IF;
    WHILE is_broken IS NULL LOOP
        PERFORM evict_silent_fences(lease_name);
        is_broken := break_round(lease_name, lease.token, began, gives_up_at);
    END LOOP;
    RETURN is_broken;
END $$;
