SELECT pid, pg_terminate_backend(pid) FROM lease_waiters
 WHERE name = 'nightly-report' AND kind IN ('busy', 'fence');
