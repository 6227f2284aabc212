-- The views of the runs give a role no more than the functions do. A start names the runs of unrelated roles.
CREATE EXTENSION lease;
CREATE ROLE regress_lease_job;
CREATE ROLE regress_lease_login IN ROLE regress_lease_job;
CREATE ROLE regress_lease_other;
\set VERBOSITY sqlstate
SET ROLE regress_lease_job;
SELECT lease_run_finish('job', lease_try_once('job', 'a', '1 h', 'monday'), true, 'secret'), lease_release('job', 'a');

-- No view reaches the row of another role through a conflict.
SET ROLE regress_lease_other;
SELECT lease_try_once('mine', 'b', '1 h', 'key') AS token \gset
INSERT INTO dist_lock_held_run (name, key, attempt, token, owner) VALUES ('job', 'monday', 1, :token, 'b')
    ON CONFLICT (name, key, attempt) DO UPDATE SET name = 'mine', token = :token, owner = 'b' RETURNING detail;
INSERT INTO dist_lock_new_run (name, key, attempt, token, owner) VALUES ('job', 'monday', 1, :token, 'b')
    ON CONFLICT (name, key, attempt) DO UPDATE SET name = 'mine', token = :token + 1, owner = 'b';

-- A role writes only values that the functions write, and deletes no running run.
UPDATE dist_lock_held_run SET succeeded = true, finished_at = 'infinity';
UPDATE dist_lock_held_run SET succeeded = true, finished_at = '-infinity';
UPDATE dist_lock_held_run SET succeeded = true, finished_at = now() + '1 day';
UPDATE dist_lock_held_run SET succeeded = true;
UPDATE dist_lock_held_run SET succeeded = true, finished_at = clock_timestamp(), detail = repeat('x', 1001);
UPDATE dist_lock_held_run SET detail = repeat('x', 1001);
UPDATE dist_lock_held_run SET name = 'job';
UPDATE dist_lock_held_run SET key = repeat('x', 256);
UPDATE dist_lock_held_run SET attempt = 0;
UPDATE dist_lock_held_run SET period = '-1 day';
UPDATE dist_lock_held_run SET period = '71582788 months -2147483630 days';
UPDATE dist_lock_held_run SET period = '-71582787 months 2147483630 days';
UPDATE dist_lock_held_run SET period = '100000001 days -2400000000 hours';
UPDATE dist_lock_held_run SET period = '-99999999 days 2400000000 hours';
UPDATE dist_lock_held_run SET period_end = 'infinity';
DELETE FROM dist_lock_own_run RETURNING *;
SELECT lease_run_finish('mine', :token, false);
INSERT INTO dist_lock_new_run (name, key, attempt, token, owner, period_start) VALUES ('mine', 'next', 1, :token, 'b', '-infinity');
SELECT name, key, state, role FROM lease_runs ORDER BY 1;

-- A role can record a future key of any name, or use up its attempts. The real job is then told so.
SELECT lease_run_finish('job', lease_try_once('job', 'b', '1 h', 'tuesday'));
SELECT lease_run_finish('job', lease_try_once('job', 'b', '1 h', 'friday'), false), lease_release('job', 'b');
\set VERBOSITY terse
SET ROLE regress_lease_job;
SELECT lease_try_once('job', 'a', '1 h', 'tuesday');
SELECT due, warning FROM lease_run_check('job', NULL, key => 'friday');
RESET ROLE;
SELECT lease_run_due('job', 'tuesday') AS for_a_superuser;

-- The runs of a role's group, of its members and of superusers need no warning.
SELECT lease_run_finish('job', lease_try_once('job', 'c', '1 h', 'saturday')), lease_release('job', 'c');
SET ROLE regress_lease_login;
SELECT lease_run_finish('job', lease_try_once('job', 'c', '1 h', 'sunday')), lease_run_due('job', 'monday');
SET ROLE regress_lease_job;
SELECT lease_run_due('job', 'saturday'), lease_run_due('job', 'sunday');

-- Nor do the runs of another login of the same group, unless that group is a predefined role.
RESET ROLE;
CREATE ROLE regress_lease_sibling NOINHERIT IN ROLE regress_lease_job, pg_monitor;
GRANT pg_monitor TO regress_lease_other;
SET ROLE regress_lease_sibling;
SELECT due, warning FROM lease_run_check('job', NULL, key => 'sunday');
SELECT lease_run_due('job', 'tuesday');
RESET ROLE;
DROP ROLE regress_lease_sibling;
SET ROLE regress_lease_job;

-- Extension only: a run is recorded although its role was renamed meanwhile.
SELECT lease_try_once('renamed', 'a', '1 h', 'key') AS token \gset
RESET ROLE;
ALTER ROLE regress_lease_job RENAME TO regress_lease_renamed;
SET ROLE regress_lease_renamed;
SELECT lease_run_finish('renamed', :token);
SELECT lease_run_start('renamed', 'a', 'next');
SELECT key, state FROM lease_runs WHERE name = 'renamed' ORDER BY 1;
RESET ROLE;
ALTER ROLE regress_lease_renamed RENAME TO regress_lease_job;

RESET ROLE;
DROP EXTENSION lease;
DROP ROLE regress_lease_job, regress_lease_login, regress_lease_other;
