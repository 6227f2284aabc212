-- A run knows its period. So no job is skipped or repeated in silence when schedules meet or change.
CREATE EXTENSION lease;
SET TimeZone = 'UTC';
SET DateStyle = 'ISO';
SET IntervalStyle = 'postgres';
\set SHOW_CONTEXT never
CREATE FUNCTION run(name text, every interval, start interval, key text, succeeded boolean DEFAULT true) RETURNS boolean
LANGUAGE plpgsql AS $$
DECLARE
    token bigint := lease_try_once_per(name, 'a', '1 h', every, 'Europe/Berlin', start, 2, key);
BEGIN
    IF token IS NULL THEN
        RETURN false;
    END IF;
    PERFORM lease_run_finish(name, token, succeeded);
    RETURN lease_release(name, 'a');
END $$;

-- Without a key, the calls take the current period, with the key of version 1.2.
SELECT key, due, succeeded, period_start, warning, overlap FROM lease_run_check('century', '100 years', 'Europe/Berlin');
SELECT lease_try('century', 'a', '1 h'), lease_run_start_per('century', 'a', '100 years', 'Europe/Berlin');
SELECT lease_run_finish('century', lease_token('century', 'a')), lease_release('century', 'a');
SELECT run('century', '100 years', '0', NULL), lease_try_once('century', 'a', '1 h', lease_period('100 years', 'Europe/Berlin'));
SELECT due, succeeded FROM lease_run_check('century', NULL, key => '2001-01-01T00:00:00');

-- The bounds of a period follow the wall clock. Short periods count in UTC.
SELECT run('bounds', '86400 s', '02:30', '2020-10-24T02:30:00'), run('bounds', '1 day', '02:30', '2020-10-25T02:30:00'),
       run('bounds', '1 h', '0', '2020-01-01T05:00:00'), run('bounds', '1 month', '0', '2020-02-01T00:00:00');
SELECT key, period, period_start, period_end FROM lease_runs WHERE name = 'bounds' ORDER BY key;

-- A key that has another length of period is refused, also after a failure. A run without a period refuses nothing.
SELECT run('two', '1 h', '0', '2020-01-01T00:00:00'), run('two', '1 h', '0', '2020-01-02T00:00:00', false);
SELECT run('two', '1 day', '0', '2020-01-01T00:00:00');
\set VERBOSITY sqlstate
SELECT run('two', '1 day', '0', '2020-01-02T00:00:00');
SELECT due FROM lease_run_check('two', '1 day', 'UTC', key => '2020-01-01T00:00:00');
SELECT run('month', '1 month', '0', '2001-01-01T00:00:00');
SELECT run('month', '30 days', '0', '2001-01-01T00:00:00');
SELECT run('old', NULL, '0', '2020-01-01T00:00:00'), run('old', '1 day', '0', '2020-01-01T00:00:00');
SELECT lease_run_forget('two', '2020-01-01T00:00:00'), run('two', '1 day', '0', '2020-01-01T00:00:00');

-- Bad periods and keys take no lease.
SELECT run('bad', '1 day', '0', '2020-01-01T05:00:00');
SELECT run('bad', '1 day', '0', 'monday');
SELECT run('bad', NULL, '0', NULL);
SELECT lease_try_once_per('bad', 'a', '1 h', '1 day');
SELECT lease_try_once_per('bad', 'a', '1 h', '1 day', 'CET', key => '2020-01-01T00:00:00');
SELECT lease_try_once('old', '', '1 h', '2020-01-01T00:00:00');
SELECT lease_try_once('old', 'a', '1 h', '2020-01-01T00:00:00', 0);
SELECT count(*) FROM leases WHERE name = 'bad';
\set VERBOSITY default

-- A changed start is a new key. Its start names the success that it overlaps. The next period overlaps nothing.
SELECT run('moved', '1 day', '01:15', '2020-01-01T01:15:00');
SELECT due, overlap FROM lease_run_check('moved', '1 day', 'Europe/Berlin', '02:15', key => '2020-01-01T02:15:00');
SELECT run('moved', '1 day', '02:15', '2020-01-01T02:15:00');
SELECT run('moved', '1 day', '02:15', '2020-01-02T02:15:00');

-- A start names a run that has lasted for two periods, and at least an hour.
SELECT lease_try_once_per('hung', 'a', '1 h', '1 day', 'UTC', key => '2020-01-01T00:00:00') > 0 AS daily,
       lease_try_once_per('short', 'a', '1 h', '1 min', key => '2020-01-01T00:00:00') > 0 AS each_minute;
SET client_min_messages = error;
CREATE FUNCTION named(lease text, every interval, lasted interval) RETURNS text LANGUAGE sql AS $$
    UPDATE dist_lock_run SET started_at = clock_timestamp() - lasted WHERE name = lease;
    SELECT regexp_replace(warning, ' \d\d:\d\d:\d\d', '') FROM lease_run_check(lease, every, 'UTC');
$$;
SELECT lease, lasted, named(lease, every::interval, lasted::interval)
  FROM (VALUES ('hung', '1 day', '47 h'), ('hung', '1 day', '72 h'), ('short', '1 min', '50 min'), ('short', '1 min', '61 min'))
       AS t (lease, every, lasted);
SELECT lease_release('hung', 'a'), named('hung', '1 day', '72 h') AS after_its_loss;
RESET client_min_messages;

DROP FUNCTION run, named;
DROP EXTENSION lease;
