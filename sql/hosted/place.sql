-- Lets a waiter poll instead of blocking. Its queue entry, a "place", has the PID 0, and belongs to a lease, an owner
-- and the caller's role. A place for several leases has a TTL of zero, because it cannot accept a hand-over.
-- doc/internals/waiting.md has the protocol.
-- Invariant: a poll waits for no gate or queue entry, so that one statement can poll for many waiters.

-- Returns the claimant's places at these leases, including lapsed ones that a poll may still restore. Concurrent polls
-- with one owner can create two at a lease.
CREATE OR REPLACE FUNCTION lease_internal.places_of(names text[], claimant text)
RETURNS TABLE (ticket uuid, name text, since timestamptz, seen_at timestamptz) LANGUAGE sql STABLE AS $$
    SELECT q.ticket, q.name, q.since, q.seen_at FROM lease_internal.queue AS q
     WHERE q.name = ANY (names) AND q.pid = 0 AND q.owner = claimant AND q.role = lease_internal.caller()
       AND q.seen_at > clock_timestamp() - interval '1 min'
$$;

-- Returns true if a living waiter is ahead of both this ticket and the claimant's place.
CREATE OR REPLACE FUNCTION lease_internal.must_yield(lease_name text, claimant text, own_ticket uuid) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF NOT is_awaited(lease_name, own_ticket) THEN
        RETURN false;
    END IF;
    RETURN NOT EXISTS (SELECT FROM places_of(ARRAY[lease_name], claimant) WHERE NOT is_awaited(lease_name, ticket));
END $$;

-- Removes the claimant's places, and returns the earliest arrival among those at the lease `awaited`.
CREATE OR REPLACE FUNCTION lease_internal.leave_places(names text[], claimant text, awaited text DEFAULT NULL)
RETURNS timestamptz LANGUAGE plpgsql AS $$
DECLARE
    tickets pg_catalog.uuid[] := ARRAY(SELECT ticket FROM places_of(names, claimant));
    arrival pg_catalog.timestamptz;
BEGIN
    IF tickets = '{}' THEN
        RETURN NULL;
    END IF;
    WITH gone AS (
        DELETE FROM queue WHERE ticket = ANY (ARRAY(SELECT ticket FROM queue WHERE ticket = ANY (tickets) FOR UPDATE SKIP LOCKED))
        RETURNING name, since)
    SELECT min(since) INTO arrival FROM gone WHERE name = awaited;
    RETURN arrival;
END $$;

-- The first step of a release without a token, or with -1. It waits for an uncommitted hand-over to the place, which
-- has locked it, so that the release then finds that tenure. For -1, `token` becomes the token of that tenure,
-- unless another process with this owner has accepted it.
CREATE OR REPLACE FUNCTION lease_internal.give_up_place(lease_name text, claimant text, INOUT token bigint,
                                                        OUT is_waiter boolean)
LANGUAGE plpgsql AS $$
DECLARE
    tickets pg_catalog.uuid[];
BEGIN
    LOCK TABLE lease_internal.lease_row IN ACCESS SHARE MODE; -- same order as a move, to avoid a deadlock
    tickets := ARRAY(SELECT ticket FROM places_of(ARRAY[lease_name], claimant));
    IF tickets <> '{}' THEN
        DELETE FROM queue WHERE ticket = ANY (tickets);
    END IF;
    is_waiter := tickets <> '{}' OR token IS NOT NULL;
    IF token IS NOT NULL THEN
        token := COALESCE((SELECT l.token FROM lease_internal.lease_row AS l
                            WHERE l.name = lease_name AND l.renewed_at = l.acquired_at
                              AND l.token = (SELECT last_token FROM gate WHERE name = lease_name AND handed_to = ANY (tickets))
                              FOR NO KEY UPDATE), token);
    END IF;
END $$;

-- Creates the place if `own_ticket` is NULL, and otherwise refreshes it.
CREATE OR REPLACE FUNCTION lease_internal.keep_place(lease_name text, own_ticket uuid, claimant text, duration interval)
RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    IF own_ticket IS NULL THEN
        PERFORM join_queue(lease_name, gen_random_uuid(), 0, claimant, duration);
    ELSE
        UPDATE queue SET seen_at = clock_timestamp(), ttl = duration
         WHERE ticket = (SELECT ticket FROM queue WHERE ticket = own_ticket FOR NO KEY UPDATE SKIP LOCKED);
    END IF;
END $$;

-- If the lease was handed over to the claimant's place, and nobody has accepted it, does that and returns the token.
-- Accepting changes the row, so only one of several processes with this owner can do it.
CREATE OR REPLACE FUNCTION lease_internal.accept_offer(lease_name text, claimant text, duration interval) RETURNS bigint
LANGUAGE plpgsql AS $$
DECLARE
    chosen pg_catalog.uuid := (SELECT p.ticket FROM places_of(ARRAY[lease_name], claimant) AS p
                                WHERE p.ticket = (SELECT handed_to FROM gate WHERE name = lease_name));
BEGIN
    PERFORM FROM lease_internal.lease_row
      WHERE name = lease_name AND chosen IS NOT NULL AND renewed_at = acquired_at AND expiry > clock_timestamp()
        FOR NO KEY UPDATE SKIP LOCKED;
    IF NOT FOUND THEN
        RETURN NULL;
    END IF;
    PERFORM leave_places(ARRAY[lease_name], claimant);
    RETURN accept_hand_over(lease_name, chosen, claimant, duration);
END $$;

-- Makes one attempt. Returns the token, or NULL without keeping a lock.
CREATE OR REPLACE FUNCTION lease_internal.attempt_in_turn(lease_name text, own_ticket uuid, claimant text,
                                                          duration interval, only_new boolean)
RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '10ms' AS $$
DECLARE
    outlook pg_catalog.text := prospect(lease_name, claimant, own_ticket);
    granted bigint;
BEGIN
    IF outlook = 'own' THEN
        granted := COALESCE(accept_offer(lease_name, claimant, duration),
                            CASE WHEN NOT only_new THEN extend(lease_name, claimant, NULL, duration) END);
    ELSIF outlook = 'available' THEN
        granted := CASE WHEN NOT has_fixed_snapshot() THEN grant_released(lease_name, claimant, duration, true) END;
        IF granted IS NULL THEN
            PERFORM lock_at_once(lease_name);
            granted := grant_available(lease_name, claimant, duration);
        END IF;
    END IF;
    IF granted IS NULL THEN
        RAISE SQLSTATE 'LUNDO';
    END IF;
    PERFORM leave_places(ARRAY[lease_name], claimant);
    RETURN granted;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR lock_not_available THEN
    IF outlook = 'available' THEN
        IF evict_silent_fences(lease_name) THEN
            RETURN attempt_in_turn(lease_name, own_ticket, claimant, duration, only_new);
        END IF;
    END IF;
    RETURN NULL;
END $$;

CREATE OR REPLACE FUNCTION lease_poll(name text, owner text, ttl interval, INOUT token bigint DEFAULT NULL,
                                      OUT "position" integer)
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_name pg_catalog.text COLLATE pg_catalog."C" := name;
    claimant pg_catalog.text COLLATE pg_catalog."C" := owner;
    only_new boolean := (token = -1) IS TRUE;
    seen pg_catalog.record;
BEGIN
    IF is_plain_call(name, owner, ttl) IS NOT TRUE THEN
        ttl := checked_call('lease_poll', name, owner, ttl);
    END IF;
    PERFORM require_execute_cached('function', 'lease_try'), require_execute_cached('procedure', 'lease_acquire');
    -- Most polls need only this statement.
    SELECT l.expiry > clock_timestamp() AS is_in_use, l.owner = claimant AS is_own, p.ticket, a.*,
           clock_timestamp() - p.seen_at BETWEEN '0' AND '1 s' AS is_fresh
      INTO seen
      FROM lease_internal.lease_row AS l -- a move locks this first too
           RIGHT JOIN (SELECT) AS one_row ON l.name = lease_name
           LEFT JOIN (SELECT * FROM places_of(ARRAY[lease_name], claimant) ORDER BY since LIMIT 1) AS p ON true,
           LATERAL (SELECT count(*) AS ahead, bool_or(c.pid = 0) AS follows_place FROM confirmed_place AS c
                     WHERE c.name = lease_name AND c.since < COALESCE(p.since, 'infinity')) AS a;
    token := NULL;
    IF (CASE WHEN seen.is_in_use THEN seen.is_own ELSE seen.follows_place IS NOT TRUE END) THEN
        token := attempt_in_turn(lease_name, seen.ticket, claimant, ttl, only_new);
    END IF;
    IF token IS NOT NULL THEN
        RETURN;
    END IF;
    "position" := seen.ahead + 1;
    IF seen.is_fresh IS NOT TRUE THEN
        PERFORM keep_place(lease_name, seen.ticket, claimant, ttl);
    END IF;
    IF seen.is_in_use IS NOT TRUE OR seen.is_own THEN
        PERFORM notify_of_recovery_period();
    END IF;
END $$;

-- Returns true if nothing but its waiters is in the way of a new tenure. It keeps no lock.
CREATE OR REPLACE FUNCTION lease_internal.is_only_awaited(lease_name text) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    is_lockable boolean;
BEGIN
    IF (find_row(lease_name)).expiry > clock_timestamp() OR NOT is_awaited(lease_name, NULL) THEN
        RETURN false;
    END IF;
    is_lockable := lock_available(ARRAY[lease_name]) IS NULL;
    RAISE SQLSTATE 'LUNDO';
EXCEPTION WHEN SQLSTATE 'LUNDO' THEN
    RETURN is_lockable;
END $$;

CREATE OR REPLACE FUNCTION lease_poll_all(names text[], owner text, ttl interval, OUT tokens bigint[],
                                          OUT "position" integer)
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
DECLARE
    lease_names pg_catalog.text[] COLLATE pg_catalog."C" := checked_names(names);
    claimant pg_catalog.text COLLATE pg_catalog."C" := checked_text(owner, 'owner');
    duration interval := checked_ttl(ttl);
    obstacle pg_catalog.text COLLATE pg_catalog."C";
    own pg_catalog.record;
BEGIN
    PERFORM require_execute_cached('function', 'lease_try'), require_execute_cached('procedure', 'lease_acquire_all'),
            require_read_write('lease_poll_all');
    LOCK TABLE lease_internal.lease_row IN ACCESS SHARE MODE; -- same order as a move, to avoid a deadlock
    SELECT * INTO own FROM places_of(lease_names, claimant) ORDER BY since LIMIT 1;
    SELECT * INTO tokens, obstacle FROM attempt_all(lease_names, claimant, duration, false, own.ticket);
    -- If the leases are available but have waiters, lists that wait at different ones yield to each other. They would
    -- swap places forever, so a list only moves towards the first name then.
    IF (CASE WHEN own.name < obstacle THEN is_only_awaited(obstacle) END) THEN
        obstacle := own.name;
    ELSIF own.name IS DISTINCT FROM obstacle THEN
        PERFORM leave_places(lease_names, claimant);
        own.ticket := NULL;
        own.since := NULL;
    END IF;
    IF tokens IS NOT NULL THEN
        RETURN;
    END IF;
    "position" := 1 + (SELECT count(*) FROM confirmed_place WHERE name = obstacle AND since < COALESCE(own.since, 'infinity'));
    IF own.ticket IS NULL OR clock_timestamp() - own.seen_at NOT BETWEEN '0' AND '1 s' THEN
        PERFORM keep_place(obstacle, own.ticket, claimant, '0');
    END IF;
    PERFORM notify_of_recovery_period();
END $$;
