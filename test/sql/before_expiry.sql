-- A lease never ends early: until its TTL or `keep` has passed, every call sees it as held or cooling.
CREATE EXTENSION lease;
SET client_min_messages = error; -- after a pause, a call may warn that the lease has expired

\getenv srcdir PG_ABS_SRCDIR
\set include :srcdir '/sql/include/outcome.sql'
\i :include

-- Runs the statement on a lease of the owner 'a' that is 'held' or 'cooling', once for each of several durations, and
-- returns the distinct outcomes. There should be only one.
-- An outcome counts only if the statement finished before the expiry, so a pause cannot change the result. The longest
-- duration always counts. The deadline does not come from the row, which could be wrong too.
CREATE FUNCTION before_expiry(state text, statement text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    duration interval;
    deadline timestamptz;
    result text;
    results text[];
BEGIN
    FOREACH duration IN ARRAY '{1 h, 500 ms, 100 ms, 10 ms}'::interval[] LOOP
        PERFORM lease_break('job');
        deadline := clock_timestamp() + duration;
        CASE state
            WHEN 'held' THEN
                PERFORM lease_try('job', 'a', duration);
            WHEN 'cooling' THEN
                PERFORM lease_try('job', 'a', '1 h');
                PERFORM lease_release('job', 'a', keep => duration);
        END CASE;
        result := outcome(statement);
        IF clock_timestamp() < deadline THEN
            results := results || result;
        END IF;
    END LOOP;
    RETURN (SELECT string_agg(DISTINCT r, ' or ' ORDER BY r) FROM unnest(results) r);
END $$;

-- Another owner is refused.
SELECT statement, before_expiry('held', statement) AS held, before_expiry('cooling', statement) AS cooling FROM (VALUES
    ($$SELECT lease_try('job', 'b', '1 h')$$),
    ($$SELECT lease_try_any('{job}', 'b', '1 h')$$),
    ($$SELECT lease_try_all('{job}', 'b', '1 h')$$),
    ($$SELECT lease_try_each('{job}', '{b}', '{1 h}')$$),
    ($$CALL lease_acquire('job', 'b', '1 h', '0')$$),
    ($$CALL lease_acquire_all('{job}', 'b', '1 h', '0')$$)) v (statement);

-- So is the owner that released the lease with `keep`.
SELECT before_expiry('cooling', $$SELECT lease_try('job', 'a', '1 h')$$);

-- The holder's calls succeed, and its attempts continue the tenure. `token` is the one from before the call.
SELECT call, before_expiry('held', 'SELECT ' || call || ' FROM dist_lock') AS held FROM (VALUES
    ($$lease_renew('job', 'a', '1 h')$$),
    ($$lease_renew_all('{job}', 'a', '1 h')$$),
    ($$lease_renew_each('{job}', '{a}', '{1 h}', ARRAY[token])$$),
    ($$lease_token('job', 'a') = token$$),
    ($$CASE WHEN lease_try('job', 'a', '1 h') THEN lease_token('job', 'a') = token END$$),
    ($$CASE WHEN lease_try_any('{job}', 'a', '1 h') = 'job' THEN lease_token('job', 'a') = token END$$),
    ($$lease_try_all('{job}', 'a', '1 h') = ARRAY[token]$$),
    ($$lease_release('job', 'a')$$),
    ($$lease_hand_over('job', 'a', 'b')$$),
    ($$lease_fence('job', token) IS NOT NULL$$)) v (call);

DROP FUNCTION before_expiry, outcome;
DROP EXTENSION lease;
