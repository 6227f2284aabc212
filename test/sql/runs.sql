-- A key starts at most "attempts" times and never after a success. Only the holder's role writes its runs.
CREATE EXTENSION lease;
CREATE ROLE regress_lease_job;
CREATE ROLE regress_lease_other;
\set VERBOSITY sqlstate
\set runs 'SELECT name, key, attempt, owner, state, detail FROM lease_runs ORDER BY 1, 2, 3'
SET ROLE regress_lease_job;

-- A repeated start gives the same run. Another key has to wait for its end.
SELECT lease_try_once('job', 'a', '1 h', 'monday', 3) AS token \gset
SELECT lease_try_once('job', 'a', '1 h', 'monday', 3) = :token AS same, lease_run_start('job', 'a', 'monday') AS attempt;
SELECT lease_run_due('job', 'monday') AS due_while_running, lease_try_once('job', 'b', '1 h', 'monday', 3) AS other_owner;
SELECT lease_run_start('job', 'a', 'tuesday');
SELECT lease_run_start('job', 'b', 'monday', 3);
SELECT lease_run_forget('job', 'monday');
:runs;

-- Another role sees neither owner nor detail, and changes nothing.
SET ROLE regress_lease_other;
SELECT lease_run_finish('job', :token);
SELECT lease_run_start('job', 'a', 'monday');
INSERT INTO dist_lock_new_run (name, key, attempt, token, owner) VALUES ('job', 'friday', 1, :token + 1, 'a');
UPDATE dist_lock_held_run SET succeeded = true;
DELETE FROM dist_lock_own_run;
TABLE dist_lock_run;
:runs;
SET ROLE regress_lease_job;

-- A failed run and a lost run each use an attempt.
SELECT lease_run_finish('job', :token, false, 'disk full'), lease_release('job', 'a');
SELECT lease_try_once('job', 'b', '1 h', 'monday') AS one_attempt_by_default;
SELECT lease_try_once('job', 'b', '1 h', 'monday', 3) AS token \gset
SELECT lease_release('job', 'b');
SELECT lease_run_finish('job', :token);
SELECT lease_run_due('job', 'monday', 2) AS of_two, lease_run_due('job', 'monday', 3) AS of_three;

-- A rollback undoes the finish. A second finish fails, so that its transaction cannot commit.
SELECT lease_try_once('job', 'c', '1 h', 'monday', 3) AS token \gset
BEGIN;
SELECT lease_run_finish('job', :token);
ROLLBACK;
SELECT lease_run_finish('job', :token);
SELECT lease_run_finish('job', :token);
SELECT lease_run_start('job', 'c', 'monday', 9) AS after_success;
SELECT lease_run_start('job', 'c', 'tuesday', 0);
SELECT lease_run_start('job', 'c', 'tuesday', NULL);
:runs;

-- One tenure can run several keys. A long detail is cut.
SELECT lease_run_start('job', 'c', 'tuesday');
SELECT lease_run_finish('job', :token, detail => repeat('ü', 100000));
SELECT state, length(detail) FROM lease_runs WHERE key = 'tuesday';
SELECT lease_run_start('job', 'c', 'wednesday');
SELECT lease_run_finish('job', :token, false), lease_release('job', 'c');

-- A try for a finished key writes nothing.
BEGIN;
SELECT lease_try_once('job', 'd', '1 h', 'monday', 9);
SELECT pg_current_xact_id_if_assigned() AS transaction_id, state FROM leases;
COMMIT;

-- Bad input takes no lease.
SELECT lease_try_once('bad', 'a', '1 h', repeat('ü', 128));
SELECT lease_try_once('bad', 'a', '1 h', '');
SELECT lease_try_once('bad', 'a', '1 h', 'key', 0);
SELECT lease_try_once('bad', 'a', '1 h', NULL);
SELECT lease_try_once('bad', 'a', '1 h', 'key', NULL);
SELECT lease_run_finish('job', 1, NULL);
SELECT lease_run_purge('-1 s');
SELECT count(*) FROM leases WHERE name = 'bad';

-- Neither lease_purge nor another role forgets a run.
RESET ROLE;
SELECT lease_purge('0');
SET ROLE regress_lease_other;
SELECT lease_run_forget('job', 'monday');
SELECT lease_run_purge('0'), count(*) AS runs, count(owner) AS owners, count(detail) AS details FROM lease_runs;

-- The purge keeps young keys, other names, running keys and the last success. A forgotten key runs again.
SET ROLE regress_lease_job;
SELECT lease_try_once('job', 'd', '1 h', 'thursday') > 0 AS started;
SELECT lease_run_purge('1 h') AS young, lease_run_purge('0', 'other') AS other_name, lease_run_purge('0') AS old;
SELECT key, state FROM lease_runs ORDER BY 1;
SELECT lease_run_forget('job', 'tuesday'), lease_run_forget('job', 'tuesday') AS again, lease_run_due('job', 'tuesday');

-- Runs depend neither on search_path nor on the name of the schema.
RESET ROLE;
BEGIN;
ALTER SCHEMA public RENAME TO "it's $here";
SELECT "it's $here".lease_try_once('moved', 'a', '1 h', 'key') > 0 AS started;
ROLLBACK;

-- A role that may not read the leases may not read the runs.
REVOKE SELECT ON leases FROM PUBLIC;
SET ROLE regress_lease_other;
SELECT count(*) FROM lease_runs;
RESET ROLE;

DROP EXTENSION lease;
DROP ROLE regress_lease_job, regress_lease_other;
