SELECT state, owner, remaining, session_pid, acquired_at FROM leases WHERE name = 'nightly-report';
SELECT key, attempt, state FROM lease_runs WHERE name = 'nightly-report' ORDER BY started_at DESC LIMIT 1;
SELECT kind, pid, since FROM lease_waiters WHERE name = 'nightly-report' OR name IS NULL ORDER BY since;
SELECT ends_at FROM lease_recovery;
