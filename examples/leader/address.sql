-- Each follower, in a loop. Pass NULL the first time, and then the token that the last call returned.
-- Behind a transaction pooler, wait for only '2 s', because the call occupies a server connection.
CALL lease_watch('leader', NULL, '1 min');
SELECT note AS address FROM leases WHERE name = 'leader' AND state = 'held';
