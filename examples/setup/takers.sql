-- Lets only the role reporter acquire leases, for at most an hour at a time. Revoking lease_try alone would not stop
-- lease_acquire or lease_try_any. Revoke lease_attach from untrusted roles in the same way.
-- To hide names and notes, also revoke SELECT on leases, lease_waiters and dist_lock_note, and EXECUTE on lease_activity
-- and dist_lock_places. Roles that use runs, or leasectl after a failover, need SELECT on leases and lease_runs.
CREATE ROLE reporter LOGIN;   -- unless the role exists
REVOKE EXECUTE ON FUNCTION lease_try(text, text, interval) FROM PUBLIC;
REVOKE EXECUTE ON FUNCTION lease_try_any(text[], text, interval) FROM PUBLIC;
REVOKE EXECUTE ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION lease_try(text, text, interval) TO reporter;
GRANT EXECUTE ON FUNCTION lease_try_any(text[], text, interval) TO reporter;
GRANT EXECUTE ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) TO reporter;
ALTER ROLE reporter SET lease.max_ttl = '1 h';
