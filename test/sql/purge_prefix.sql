-- lease_purge_prefix deletes the idle leases and old runs of a prefix, by the rules of the other purges.
CREATE EXTENSION lease;
CREATE ROLE regress_lease_job;
\set SHOW_CONTEXT never
\set names 'SELECT name FROM leases ORDER BY 1'
\set runs 'SELECT name, key, count(*) FROM lease_runs GROUP BY 1, 2 ORDER BY 1, 2'
CREATE FUNCTION idle(name text, age interval DEFAULT '1 h') RETURNS void LANGUAGE sql AS $$
    INSERT INTO dist_lock (name, token, expiry) VALUES (name, 1, now() - age)
$$;
CREATE FUNCTION past(name text, key text, attempt integer, age interval, succeeded boolean) RETURNS void LANGUAGE sql AS $$
    INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded)
    VALUES (name, key, attempt, attempt, 'a', now() - age, now() - age, succeeded)
$$;

-- Held, cooling and young leases stay, and so do the neighbours of the prefix.
SELECT count(idle('order-' || i)) FROM generate_series(1, 1201) AS i;
SELECT count(idle(name)) FROM unnest('{order, "order,", order-, order., Order-1, an order-1}'::text[]) AS name;
SELECT idle('order-young', '1 min'), idle('order-never', NULL), idle('order-cooling', '-1 h'), lease_try('order-held', 'a', '1 h');
CALL lease_purge_prefix('1000000 years', 'order-');
CALL lease_purge_prefix('10 min', 'order-');
:names;
DELETE FROM dist_lock;

-- Tokens rise, and the note goes with its lease.
INSERT INTO dist_lock (name, token, expiry) VALUES ('order-1', 4000000000000000000, now());
INSERT INTO dist_lock_note VALUES ('order-1', 4000000000000000000, 'note');
CALL lease_purge_prefix('0', 'order-');
SELECT count(*) AS notes FROM dist_lock_note;
SELECT lease_token('order-1', 'a') > 4000000000000000000 AS has_risen WHERE lease_try('order-1', 'a', '1 h');
DELETE FROM dist_lock;

-- The prefix is plain text. Each call finds one lease and one run, and the names with "keep" stay.
SELECT count(idle(name)), count(past(name, 'k', 1, '1 h', false))
  FROM unnest(ARRAY['a%1', 'a_1', 'a\1', 'a''1', 'a.*1', 'ä1', U&'b\+10FFFF1', U&'\+10FFFF1', repeat('z', 255),
                    'a keep', 'å keep', 'c keep']) AS name;
CALL lease_purge_prefix('0', 'a%');
CALL lease_purge_prefix('0', 'a_');
CALL lease_purge_prefix('0', 'a\');
CALL lease_purge_prefix('0', 'a''');
CALL lease_purge_prefix('0', 'a.*');
CALL lease_purge_prefix('0', 'ä');
CALL lease_purge_prefix('0', U&'b\+10FFFF');
CALL lease_purge_prefix('0', U&'\+10FFFF' COLLATE "POSIX");
CALL lease_purge_prefix('0', repeat('z', 255));
SELECT count(*), bool_and(name LIKE '% keep') FROM leases FULL JOIN lease_runs USING (name);
DELETE FROM dist_lock;
DELETE FROM dist_lock_run;

-- The keys of a name span batches. A key with a young attempt stays whole, and so do a running key, a period that has
-- not ended, and each last success.
SELECT count(past('hook-many', i::text, a, interval '2 h' - i * interval '1 ms' + (3 - a) * interval '1 min', a = 3))
  FROM generate_series(1, 1500) AS i, generate_series(1, 3) AS a;
SELECT past('hook-retried', 'k', 1, '2 h', false), past('hook-retried', 'k', 2, '1 min', false), past('hook-done', 'k', 1, '2 h', true),
       past('hook-failing', 'last success', 1, '2 h', true), past('hook-failing', 'now', 1, '1 min', false), past('job', 'k', 1, '2 h', false);
SELECT lease_run_finish('hook-period', lease_try_once_per('hook-period', 'a', '1 h', '100 years', 'UTC'), false),
       lease_try_once('hook-running', 'a', '1 h', 'k') > 0 AS runs;
CALL lease_purge_prefix('10 min', 'hook-');
:runs;

-- On request, the last success goes, too, unless the name has a younger run.
CALL lease_purge_prefix('10 min', 'hook-', keep_last => false);
:runs;
CALL lease_purge_prefix('0', 'hook-', keep_last => false);
:runs;

-- The caller needs the right of lease_purge_batches. It purges its own runs, and is told of the others.
SELECT idle('job');
SET ROLE regress_lease_job;
SELECT lease_run_finish('job 2', lease_try_once('job 2', 'a', '1 h', 'own'), false);
CALL lease_purge_prefix('0', 'job');
CALL lease_purge_prefix('0', 'no such name');
SELECT dist_lock_purge_leases('{job}', '0');
RESET ROLE;
GRANT EXECUTE ON PROCEDURE lease_purge_batches TO regress_lease_job;
SET ROLE regress_lease_job;
CALL lease_purge_prefix('0', 'job');
RESET ROLE;

-- Bad calls delete nothing.
SELECT idle('job');
CALL lease_purge_prefix('0', '');
CALL lease_purge_prefix('0', NULL);
CALL lease_purge_prefix('0', repeat('j', 256));
CALL lease_purge_prefix(NULL, 'job');
CALL lease_purge_prefix('-1 s', 'job');
CALL lease_purge_prefix('0', 'job', NULL);
BEGIN;
CALL lease_purge_prefix('0', 'job');
ROLLBACK;
SET default_transaction_read_only = on;
CALL lease_purge_prefix('0', 'job');
RESET default_transaction_read_only;
SELECT count(*) FROM leases JOIN lease_runs USING (name) WHERE name = 'job';

DROP FUNCTION idle, past;
DROP EXTENSION lease;
DROP OWNED BY regress_lease_job;
DROP ROLE regress_lease_job;
