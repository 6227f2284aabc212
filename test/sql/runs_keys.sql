-- lease_run_check() warns about keys that are probably mistakes, and they still work. It also warns about
-- a key whose last attempt was interrupted.
CREATE EXTENSION lease;
\set SHOW_CONTEXT never
\pset format unaligned
SELECT due, warning FROM lease_run_check('job', NULL, key => '1d');
SELECT due, warning FROM lease_run_check('job', NULL, key => E'v1.2\n');

SET client_min_messages = error;
CREATE FUNCTION warning_of(key text) RETURNS text
    RETURN substring((lease_run_check('job', NULL, key => key)).warning, 'looks like a period|ends in a line break');
SELECT warning_of(key), array_agg(to_json(key)::text ORDER BY place) FROM unnest(ARRAY[
    '15min', '1 hour', 'Daily', '@weekly', '1h30m', '1.5 days', '365d', '2 mons', '1y',
    E'v1\r\n', E'v1\r', E'1d\n',
    '42', '2025-01-31', '03:00', '1234d', '12D345D', '123456s', '1d1h1m1s', '1.h', '1  h', '@1h', 'v1d', 'daily-42', E'a\nb', 'é'
]) WITH ORDINALITY AS k (key, place) GROUP BY 1 ORDER BY 1;

-- The warning matters most once the job has stopped running.
SELECT lease_run_finish('job', lease_try_once('job', 'a', '1 h', 'daily'));
SELECT due, warning_of(key) FROM lease_run_check('job', NULL, key => 'daily');
SELECT warning IS NULL AS period_has_no_warning FROM lease_run_check('job', '1 h');

-- If a process dies in the last attempt, only later calls can report that.
RESET client_min_messages;
SELECT lease_try_once('killed', 'a', '1 h', 'key') IS NOT NULL AS started;
SELECT due, warning FROM lease_run_check('killed', NULL, key => 'key');
SELECT lease_renew('killed', 'a', '1 ms'), pg_sleep(0.01);
SELECT due, warning FROM lease_run_check('killed', NULL, key => 'key');
SELECT lease_try_once('killed', 'b', '1 h', 'key');
SELECT due, warning FROM lease_run_check('killed', NULL, attempts => 2, key => 'key');

-- A holder that only releases has probably done its job, so the warning does not advise more attempts.
SELECT lease_try_once_per('released', 'a', '1 h', '1 h', key => '2020-01-01T00:00:00') IS NOT NULL AS started;
SELECT lease_release('released', 'a');
SELECT lease_try_once_per('released', 'b', '1 h', '1 h', key => '2020-01-01T00:00:00');
-- The release of a later holder says nothing about the run.
SELECT lease_try('killed', 'b', '1 h'), lease_release('killed', 'b'), lease_run_due('killed', 'key');
DROP FUNCTION warning_of;
DROP EXTENSION lease;
