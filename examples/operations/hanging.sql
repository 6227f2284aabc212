SELECT pid, wait_event, pg_blocking_pids(pid) AS blocked_by FROM pg_stat_activity
 WHERE state = 'active' AND query ~ 'lease_' AND pid <> pg_backend_pid();
