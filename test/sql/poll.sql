-- The results, arguments and privileges of lease_poll() and lease_poll_all(). Places lapse, so their order is tested in
-- server/queue/074_places.pl.
CREATE EXTENSION lease;
\set VERBOSITY terse
\pset format unaligned

SELECT token = lease_token('job', 'a') AS has_token, position FROM lease_poll('job', 'a', '1 h');
SELECT token = lease_token('job', 'a') AS is_extended, position FROM lease_poll('job', 'a', '2 h', 42);
SELECT ttl FROM dist_lock;
SELECT * FROM lease_poll('job', 'b', '1 h');
-- A waiter gives up without a warning, but a second release has no place to remove.
SELECT lease_release('job', 'b');
SELECT lease_release('job', 'b');

-- With -1, a waiter neither extends nor releases the tenure of another process with its owner.
SELECT * FROM lease_poll('job', 'a', '1 h', -1);
SELECT lease_release('job', 'a', token => -1), lease_release('job', 'a', token => -1);
SELECT state, waiters FROM leases;

SELECT * FROM lease_poll_all('{other,job}', 'b', '1 h');
SELECT lease_release_each('{other,job}', '{b,b}', '{NULL,NULL}');
SELECT tokens = ARRAY[lease_token('other', 'a'), lease_token('job', 'a'), lease_token('other', 'a')] AS has_tokens, position
  FROM lease_poll_all('{other,job,other}', 'a', '1 h');
SELECT * FROM lease_poll_all('{}', 'a', '1 h');
SELECT count(*) FROM lease_waiters;

SELECT lease_poll(NULL, 'a', '1 h');
SELECT lease_poll('job', '', '1 h');
SELECT lease_poll('job', 'a', '0');
SELECT lease_poll_all('{job,NULL}', 'a', '1 h');
SELECT lease_poll_all('{job}', 'a', '1 month');
BEGIN READ ONLY;
SELECT lease_poll('job', 'a', '1 h');
ROLLBACK;
BEGIN READ ONLY;
SELECT lease_poll_all('{job}', 'a', '1 h');
ROLLBACK;

-- The longest name and owner fit into a place.
SELECT lease_try(repeat('n', 255), 'a', '1 h');
SELECT position FROM lease_poll(repeat('n', 255), repeat('o', 255), '1 h');
SELECT lease_release(repeat('n', 255), repeat('o', 255));

CREATE ROLE regress_poller;
BEGIN;
REVOKE EXECUTE ON FUNCTION lease_try FROM PUBLIC;
SET ROLE regress_poller;
SAVEPOINT s;
SELECT lease_poll('free', 'a', '1 h');
ROLLBACK TO s;
SELECT lease_poll_all('{free}', 'a', '1 h');
ROLLBACK;
BEGIN;
REVOKE EXECUTE ON ROUTINE lease_acquire, lease_acquire_all, lease_activity FROM PUBLIC;
SET ROLE regress_poller;
SAVEPOINT s;
SELECT lease_poll('free', 'a', '1 h');
ROLLBACK TO s;
SELECT lease_poll_all('{free}', 'a', '1 h');
ROLLBACK TO s;
SELECT * FROM dist_lock_places();
ROLLBACK;
DROP ROLE regress_poller;
DROP EXTENSION lease;
