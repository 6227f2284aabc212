CREATE ROLE reporter LOGIN;   -- unless the role exists
REVOKE EXECUTE ON FUNCTION lease_try(text, text, interval) FROM PUBLIC;
REVOKE EXECUTE ON FUNCTION lease_try_any(text[], text, interval) FROM PUBLIC;
REVOKE EXECUTE ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION lease_try(text, text, interval) TO reporter;
GRANT EXECUTE ON FUNCTION lease_try_any(text[], text, interval) TO reporter;
GRANT EXECUTE ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) TO reporter;
ALTER ROLE reporter SET lease.max_ttl = '1 h';
