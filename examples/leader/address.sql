-- Each follower, in a loop. The first call passes NULL, and each later call the last token
CALL lease_watch('leader', NULL, '1 min');
SELECT note AS address FROM leases WHERE name = 'leader' AND state = 'held';
