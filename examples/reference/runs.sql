SELECT lease_period('1 day', 'Europe/Berlin', start => '3 h', at => '2027-07-01 12:00+02');
-- 2027-07-01T03:00:00
SELECT lease_try_once('deploy', 'a', '30 s', 'release-42') AS token \gset
SELECT lease_run_finish('deploy', :token), lease_release('deploy', 'a');
-- |t
SELECT lease_try_once('deploy', 'b', '30 s', 'release-42') IS NULL AS is_skipped;
-- t
SELECT key, attempt, owner, state FROM lease_runs WHERE name = 'deploy';
-- release-42|1|a|succeeded
