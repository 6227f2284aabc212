SELECT lease_try('stuck', 'a', '1 h');
-- t
SELECT lease_break('stuck');
-- t
SELECT state, last_owner, last_end, grants FROM leases WHERE name = 'stuck';
-- free|a|broken|1
CALL lease_purge_batches('0');   -- deletes the rows of all available leases, and counts them
-- 1
