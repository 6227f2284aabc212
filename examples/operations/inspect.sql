SELECT state, owner, remaining, session_pid, last_owner, last_end FROM leases WHERE name = 'nightly-report';
SELECT kind, pid, since FROM lease_waiters WHERE name = 'nightly-report' ORDER BY since;
