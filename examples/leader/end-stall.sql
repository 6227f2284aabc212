SELECT pg_cancel_backend(pid) FROM lease_waiters WHERE kind = 'acquire';
