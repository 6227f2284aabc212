-- No call accepts a TTL or `keep` above ten years. Some drivers send 30 s as 30000000000, which counts as seconds.
CREATE EXTENSION lease;
\set SHOW_CONTEXT never
\getenv abs_srcdir PG_ABS_SRCDIR
\set include :abs_srcdir '/sql/include/outcome_in_words.sql'
\i :include
\pset format unaligned
SELECT lease_try('job', 'a', '30000000000');
SELECT lease_try('job', 'a', '3653 days'), lease_renew('job', 'a', '87672 hours');
SELECT call, outcome(format(call, '87672 hours 1 us')) FROM unnest(ARRAY[
    $$SELECT lease_try('new', 'a', %L)$$,
    $$SELECT lease_try_any('{new}', 'a', %L)$$,
    $$SELECT lease_try_all('{new}', 'a', %L)$$,
    $$SELECT lease_try_once('new', 'a', %L, 'key')$$,
    $$SELECT lease_try_once_per('new', 'a', %L, '1 h')$$,
    $$SELECT lease_try_each('{new}', '{a}', '{%s}')$$,
    $$CALL lease_acquire('new', 'a', %L)$$,
    $$CALL lease_acquire_all('{new}', 'a', %L)$$,
    $$SELECT lease_renew('job', 'a', %L)$$,
    $$SELECT lease_renew_all('{job}', 'a', %L)$$,
    $$SELECT lease_release('job', 'a', %L)$$,
    $$SELECT lease_release_nowait('job', 'a', %L)$$,
    $$SELECT lease_release_each('{job}', '{a}', '{%s}')$$]) AS call;
SET client_min_messages = error;
SELECT lease_renew_each('{job}', '{a}', '{3654 days}', '{NULL}');
SELECT name, state, ttl = '3653 days' AS is_unchanged FROM leases JOIN dist_lock USING (name);
DROP FUNCTION outcome;
DROP EXTENSION lease;
