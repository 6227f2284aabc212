CALL lease_watch('leader', NULL, '1 min');
SELECT owner FROM leases WHERE name = 'leader' AND state = 'held';
