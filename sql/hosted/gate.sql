-- The gate of a lease is a row lock. A fence takes it in shared mode. A grant, release or purge takes it in exclusive
-- mode. PostgreSQL lets shared row locks overtake a waiting exclusive one. So a waiting release also locks a second
-- row, the entrance, at which new fences wait.
-- Invariant: no session waits for a row of dist_lock while it holds the gate in exclusive mode.
--
-- Only a rollback releases a row lock early. For this purpose, blocks raise and catch SQLSTATE LUNDO.

-- Creates the gate if it is missing. Waits for transactions that create or delete it, but not for those that hold it.
CREATE OR REPLACE FUNCTION lease_internal.create_gate(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    INSERT INTO entrance VALUES (lease_name) ON CONFLICT DO NOTHING;
    IF NOT EXISTS (SELECT FROM gate WHERE name = lease_name) THEN
        INSERT INTO gate VALUES (lease_name);
    END IF;
END $$;

-- Does the same, but gives up after 100 ms, or after a second if it waits for a purge. INSERT has no SKIP LOCKED.
CREATE OR REPLACE FUNCTION lease_internal.try_create_gate(lease_name text,
    callers_timeout interval DEFAULT pg_catalog.current_setting('lock_timeout')::interval)
RETURNS void LANGUAGE plpgsql SET lock_timeout = '100ms' AS $$
DECLARE
    began timestamptz := clock_timestamp();
    context text;
BEGIN
    LOOP
        BEGIN
            IF EXISTS (SELECT FROM entrance WHERE name = lease_name) THEN
                SET LOCAL lock_timeout = '1s';
            END IF;
            PERFORM create_gate(lease_name);
            RETURN;
        EXCEPTION WHEN lock_not_available THEN
            -- The context of a wait for a row has its TID. Other waits, such as that for a new page on a slow disk,
            -- must not make the try of an available lease fail.
            GET STACKED DIAGNOSTICS context = PG_EXCEPTION_CONTEXT;
            EXIT WHEN split_part(context, 'create_gate', 1) ~ '[0-9], *[0-9]'; -- without the caller's statements
            IF clock_timestamp() - began >= NULLIF(callers_timeout, '0') THEN
                RAISE;
            END IF;
        END;
    END LOOP;
END $$;

-- Takes the gate in exclusive mode. Returns false if it is missing, or if another transaction holds it.
CREATE OR REPLACE FUNCTION lease_internal.try_gate(lease_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM FROM gate WHERE name = lease_name FOR UPDATE SKIP LOCKED;
    RETURN FOUND;
END $$;

-- A transaction remembers its fences and grants in a setting, which a rollback restores. Any role can change a
-- setting, so each entry is signed with the secret of the gate. The process ID and now() tie it to this transaction.
CREATE OR REPLACE FUNCTION lease_internal.signature(event text, lease_name text) RETURNS text
LANGUAGE plpgsql AS $$
BEGIN
    RETURN (SELECT encode(sha256(textsend(event) || int4send(pg_backend_pid()) || timestamptz_send(now())
                                 || uuid_send(secret)), 'base64')
              FROM gate WHERE name = lease_name);
END $$;

CREATE OR REPLACE FUNCTION lease_internal.remembers(event text, lease_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    events text := current_setting('lease_internal.events', true);
BEGIN
    RETURN CASE WHEN events <> '' THEN strpos(events, signature(event, lease_name)) > 0 END IS TRUE;
END $$;

CREATE OR REPLACE FUNCTION lease_internal.remember(event text, lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    PERFORM set_config('lease_internal.events',
                       concat(current_setting('lease_internal.events', true), signature(event, lease_name)), true);
END $$;

-- Waits for the gate in exclusive mode, within lock_timeout.
CREATE OR REPLACE FUNCTION lease_internal.take_gate(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    WHILE NOT try_gate(lease_name) LOOP
        PERFORM create_gate(lease_name);
        IF remembers('fence', lease_name) THEN -- a session that has locked the entrance waits for this transaction
            PERFORM FROM entrance WHERE name = lease_name FOR UPDATE SKIP LOCKED;
        ELSE
            PERFORM FROM entrance WHERE name = lease_name FOR UPDATE;
        END IF;
        PERFORM FROM gate WHERE name = lease_name FOR UPDATE;
    END LOOP;
END $$;

-- Waits for the gate in shared mode, within lock_timeout. Errors: 40001 if a tenure has started or ended after the
-- snapshot of the transaction.
CREATE OR REPLACE FUNCTION lease_internal.share_gate(lease_name text) RETURNS void
LANGUAGE plpgsql AS $$
BEGIN
    BEGIN
        PERFORM FROM entrance WHERE name = lease_name FOR SHARE;
        RAISE SQLSTATE 'LUNDO';
    EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
    END;
    LOOP
        PERFORM FROM gate WHERE name = lease_name FOR SHARE;
        EXIT WHEN FOUND;
        PERFORM create_gate(lease_name);
    END LOOP;
END $$;
