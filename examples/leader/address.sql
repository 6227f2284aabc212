-- Each follower, in a loop. Pass NULL the first time, and then the token that the last call returned
CALL lease_watch('leader', NULL, '1 min');
SELECT note AS address FROM leases WHERE name = 'leader' AND state = 'held';
