-- A purge forgets old keys in batches, but no period that has not ended.
CREATE EXTENSION lease;
CREATE ROLE regress_lease_job;
\set SHOW_CONTEXT never
\set runs 'SELECT name, key, count(*) FROM lease_runs GROUP BY 1, 2 ORDER BY 1, 2'
CREATE FUNCTION past(name text, key text, attempt integer, age interval, succeeded boolean, period_end timestamptz DEFAULT NULL)
RETURNS void LANGUAGE sql AS $$
    INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded, period_end)
    VALUES (name, key, attempt, attempt, 'a', now() - age, CASE WHEN succeeded IS NOT NULL THEN now() - age END, succeeded, period_end)
$$;

-- The current period stays after a failure, and after an older period was made up.
SELECT lease_run_finish('failed', lease_try_once_per('failed', 'a', '1 h', '100 years', 'UTC'), false);
SELECT lease_run_finish('made up', lease_try_once_per('made up', 'a', '1 h', '100 years', 'UTC'));
SELECT lease_run_finish('made up', lease_try_once_per('made up', 'a', '1 h', '100 years', 'UTC', key => '1901-01-01T00:00:00'));
SELECT lease_run_purge('0');
SELECT name, due FROM unnest('{failed, made up}'::text[]) AS name, lease_run_check(name, '100 years', 'UTC');
CALL lease_purge_all('0', keep_last => false);
:runs;
DELETE FROM dist_lock_run;

-- Keys span batches. A key with a young attempt stays whole, and so does the last success.
SELECT count(past('many', i::text, a, interval '40 days' - i * interval '1 s' + (3 - a) * interval '1 h', a = 2))
  FROM generate_series(1, 6000) AS i, generate_series(1, 2) AS a;
SELECT past('retried', 'k', 1, '50 days', NULL), past('retried', 'k', 2, '1 day', false),
       past('retired', 'first', 1, '60 days', true), past('retired', 'last', 1, '50 days', true),
       past('failing', 'last success', 1, '50 days', true), past('failing', 'today', 1, '1 h', false);
INSERT INTO dist_lock (name, token, expiry) VALUES ('idle', 1, now() - interval '40 days');
CALL lease_purge_all('1000000 years');
CALL lease_purge_all('30 days', 'retired');
CALL lease_purge_all('30 days');
:runs;

-- On request, the last success of a name goes, too, unless the name still runs.
CALL lease_purge_all('30 days', 'retired', false);
CALL lease_purge_all('30 days', keep_last => false);
:runs;

-- A role purges its own runs, and is told of the others.
SET ROLE regress_lease_job;
SELECT lease_run_finish('retried', lease_try_once('retried', 'a', '1 h', 'own'), false);
CALL lease_purge_all('0', 'retried');
\set VERBOSITY sqlstate
CALL lease_purge_all('0');
RESET ROLE;

-- Bad calls delete nothing.
CALL lease_purge_all(NULL);
CALL lease_purge_all('-1 s', 'retried');
CALL lease_purge_all('0', 'retried', NULL);
BEGIN;
CALL lease_purge_all('0');
ROLLBACK;
:runs;

-- Rows that a role could write in version 1.2 break nothing.
UPDATE dist_lock_run SET finished_at = 'infinity', detail = repeat('x', 20000000) WHERE key = 'today';
SELECT state, finished_at - started_at AS took, length(detail) FROM lease_runs WHERE key = 'today';
SELECT lease_run_purge('0');

-- Nor does a period of version 1.3 whose double overflows.
SELECT lease_try_once_per('odd', 'a', '1 h', '1 h') > 0 AS has_started;
UPDATE dist_lock_run SET period = '71582788 months -2147483630 days' WHERE name = 'odd';
SELECT state, 2 * period AS twice FROM lease_runs WHERE name = 'odd';
SELECT due, warning FROM lease_run_check('odd', '1 h');

DROP FUNCTION past;
DROP EXTENSION lease;
DROP ROLE regress_lease_job;
