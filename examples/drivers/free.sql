SELECT lease_release_all(owner) FROM leases WHERE state = 'held';
SELECT lease_reopen(name) FROM leases WHERE state = 'cooling';
SELECT lease_run_forget(name, key) FROM lease_runs;
