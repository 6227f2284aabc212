\set n :n + 1
SELECT lease_try_once('job', 'me', '30 s', :n) AS token \gset
SELECT lease_run_finish('job', :token);
SELECT lease_release('job', 'me');
