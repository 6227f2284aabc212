-- Does the tries or releases of several owners in one call. It handles the usual cases as sets, and then each other
-- case alone. The answer NULL means that the call has left this lease as it was.
-- Invariant: no call waits for a gate or a row, so the names need no order. lock_timeout ends the waits that SQL cannot
-- skip, such as that of an INSERT for an uncommitted row.

CREATE OR REPLACE FUNCTION lease_internal.check_batch(names text[], owners text[], times interval[], what text)
RETURNS void LANGUAGE plpgsql STABLE AS $$
DECLARE
    nested text := CASE WHEN array_ndims(names) > 1 THEN 'names' WHEN array_ndims(owners) > 1 THEN 'owners'
                        WHEN array_ndims(times) > 1 THEN what END;
BEGIN
    PERFORM required(names, 'names'), required(owners, 'owners'), required(times, what);
    IF nested IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = nested || ' must have one dimension';
    END IF;
    PERFORM require_room_for_gates(GREATEST(cardinality(names), cardinality(owners), cardinality(times)));
    IF cardinality(owners) <> cardinality(names) OR cardinality(times) <> cardinality(names) THEN
        RAISE invalid_parameter_value USING MESSAGE = format('names, owners and %s must have the same length', what);
    END IF;
END $$;

-- Returns true only if that function would not fail. The planner puts this one inline.
CREATE OR REPLACE FUNCTION lease_internal.is_plain_batch(names text[], owners text[], times interval[]) RETURNS boolean
LANGUAGE sql STABLE AS $$
    SELECT array_dims(owners) = array_dims(names) AND array_dims(times) = array_dims(names) AND array_ndims(names) = 1
       AND cardinality(names) <= current_setting('max_locks_per_transaction')::integer
       AND current_setting('transaction_read_only') = 'off'
$$;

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
-- EXISTS on a large table could become a hashed scan, in a plan that was made while the table was small.
CREATE OR REPLACE FUNCTION lease_internal.grant_usual(names text[], owners text[], ttls interval[], OUT answers bigint[])
LANGUAGE plpgsql SET lock_timeout = '10ms' SET enable_seqscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    before bigint := microseconds(clock_timestamp()) - 1;
    released text[] COLLATE "C";
    missing text[] COLLATE "C";
    written bigint;
BEGIN
    SELECT array_agg(CASE WHEN outlook = 'held' THEN 0 WHEN outlook IS NOT NULL THEN before + i END),
           array_agg(n) FILTER (WHERE outlook = 'released'), array_agg(n) FILTER (WHERE outlook = 'missing')
      INTO answers, released, missing
      FROM (SELECT n, i,
                   CASE WHEN is_plain_call(n, o, d) IS NOT TRUE OR array_position(names, n) <> i THEN NULL
                        WHEN l.expiry > clock_timestamp() THEN CASE WHEN l.owner IS DISTINCT FROM o THEN 'held' END
                        WHEN l.owner IS NOT NULL OR (SELECT true FROM queue WHERE name = n LIMIT 1) THEN NULL
                        WHEN try_gate(n) THEN CASE WHEN l.name IS NULL THEN 'missing' ELSE 'released' END
                   END AS outlook
              FROM unnest(names, owners, ttls) WITH ORDINALITY AS given (n, o, d, i)
                   LEFT JOIN LATERAL (SELECT name, owner, expiry FROM lease_row WHERE name = n OFFSET 0) AS l ON true
            OFFSET 0) AS looked;

    IF released IS NOT NULL THEN
        WITH leases AS (
            UPDATE lease_row
               SET (owner, token, ttl, acquired_at, renewed_at, expiry) = (
                       SELECT owners[i], before + i, ttls[i], t, t, t + ttls[i]
                         FROM (SELECT array_position(names, name), clock_timestamp() OFFSET 0) AS c (i, t)),
                   granted_to = caller(), session_pid = NULL, session_start = NULL, grants = grants + 1, min_margin = NULL
             WHERE name = ANY (ARRAY(SELECT name FROM lease_row
                                      WHERE name = ANY (released) AND owner IS NULL AND expiry <= clock_timestamp()
                                        AND token < before FOR NO KEY UPDATE SKIP LOCKED))
            RETURNING name, owner = owners[token - before] AND expiry = acquired_at + ttls[token - before] AS is_intact
        ), gates AS (
            UPDATE gate SET last_token = before + array_position(names, name), handed_to = NULL
             WHERE name = ANY (ARRAY(SELECT name FROM leases WHERE is_intact)) AND last_token < before RETURNING true)
        SELECT count(*) INTO written FROM gates;
        IF written <> cardinality(released) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
    END IF;
    IF missing IS NOT NULL THEN -- this snapshot is newer than the gates
        WITH gates AS (
            INSERT INTO gate SELECT n, before + array_position(names, n) FROM unnest(missing) AS n
             WHERE before > COALESCE((SELECT max(token) FROM purged), 0)
                ON CONFLICT DO NOTHING RETURNING name, last_token - before AS i, clock_timestamp() AS t
        ), leases AS (
            INSERT INTO lease_row (name, owner, expiry, token, granted_to, acquired_at, renewed_at, ttl, grants)
            SELECT name, owners[i], t + ttls[i], before + i, caller(), t, t, ttls[i], 1 FROM gates ON CONFLICT DO NOTHING
            RETURNING owner = owners[token - before] AND expiry = acquired_at + ttls[token - before] AS is_intact)
        SELECT count(*) INTO written FROM leases WHERE is_intact;
        IF written <> cardinality(missing) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
    END IF;
    IF written IS NOT NULL THEN
        PERFORM commit_durably();
    END IF;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR data_exception OR lock_not_available THEN
    answers := NULL;
END $$;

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
    lease_names text[] COLLATE "C" := names[:];
    claimants text[] COLLATE "C" := owners[:];
    answers bigint[] := array_fill(NULL::bigint, ARRAY[COALESCE(cardinality(names), 0)]);
    place integer;
BEGIN
    PERFORM require_execute('function', 'lease_try');
    IF is_plain_batch(names, owners, ttls) IS NOT TRUE THEN
        PERFORM check_batch(names, owners, ttls, 'ttls'), require_read_write('lease_try_each');
    END IF;
    IF has_fixed_snapshot() OR cardinality(names) = 0 THEN
        RETURN answers;
    END IF;
    ttls := ttls[:];
    IF may_grant() THEN
        answers := COALESCE(grant_usual(lease_names, claimants, ttls), answers);
    END IF;
    FOREACH place IN ARRAY array_positions(answers, NULL) LOOP
        answers[place] := try_unless_locked(lease_names[place], claimants[place], ttls[place]);
    END LOOP;
    RETURN answers;
END $$;

-- Releases the leases that the caller's role holds, if they have no `keep`. Returns 1 for these, and NULL for all
-- others and for a repeated name.
CREATE OR REPLACE FUNCTION lease_internal.release_usual(names text[], owners text[], keeps interval[], OUT answers bigint[])
LANGUAGE plpgsql SET lock_timeout = '10ms' SET enable_seqscan = off SET jit = off
SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    held text[] COLLATE "C";
    written bigint;
BEGIN
    SELECT array_agg(answer), array_agg(n) FILTER (WHERE answer = 1) INTO answers, held
      FROM (SELECT n, CASE WHEN k IS NOT NULL OR array_position(names, n) <> i THEN NULL
                           WHEN (SELECT owner = o AND granted_to = caller() AND expiry > clock_timestamp()
                                   FROM lease_row WHERE name = n)
                           THEN CASE WHEN try_gate(n) THEN 1 END
                      END AS answer
              FROM unnest(names, owners, keeps) WITH ORDINALITY AS given (n, o, k, i) OFFSET 0) AS looked;
    IF held IS NOT NULL THEN
        WITH leases AS (
            UPDATE lease_row SET owner = NULL, expiry = clock_timestamp(), last_owner = owner, last_end = 'released',
                                 session_pid = NULL, session_start = NULL
             WHERE name = ANY (ARRAY(SELECT name FROM lease_row
                                      WHERE name = ANY (held) AND owner = owners[array_position(names, name)]
                                        AND granted_to = caller() AND expiry > clock_timestamp()
                                        FOR NO KEY UPDATE SKIP LOCKED))
            RETURNING name, owner IS NULL AS is_intact
        ), gates AS (
            UPDATE gate SET last_token = last_token
             WHERE name = ANY (ARRAY(SELECT name FROM leases WHERE is_intact)) RETURNING true)
        SELECT count(*) INTO written FROM gates;
        IF written <> cardinality(held) THEN
            RAISE SQLSTATE 'LUNDO';
        END IF;
        PERFORM commit_durably();
    END IF;
EXCEPTION WHEN SQLSTATE 'LUNDO' OR lock_not_available THEN
    answers := NULL;
END $$;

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
    lease_names text[] COLLATE "C" := names[:];
    claimants text[] COLLATE "C" := owners[:];
    answers bigint[] := array_fill(NULL::bigint, ARRAY[COALESCE(cardinality(names), 0)]);
    place integer;
BEGIN
    PERFORM require_execute('function', 'lease_release');
    IF is_plain_batch(names, owners, keeps) IS NOT TRUE THEN
        PERFORM check_batch(names, owners, keeps, 'keeps'), require_read_write('lease_release_each');
    END IF;
    IF has_fixed_snapshot() OR cardinality(names) = 0 THEN
        RETURN answers;
    END IF;
    keeps := keeps[:];
    answers := COALESCE(release_usual(lease_names, claimants, keeps), answers);
    FOREACH place IN ARRAY array_positions(answers, NULL) LOOP
        answers[place] := release_unless_locked(lease_names[place], claimants[place], keeps[place]);
    END LOOP;
    RETURN answers;
END $$;
