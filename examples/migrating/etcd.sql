-- a lease, and a transaction that creates the key
SELECT lease_try('report', 'node-a', '30 s');
-- lease keep-alive
SELECT lease_attach('report', 'node-a');
-- the create revision of the key, for fencing
SELECT lease_token('report', 'node-a') AS token \gset
-- a transaction that compares this revision: make this the first statement of your transaction
SELECT lease_fence('report', :token);
-- elect --listen, watch
CALL lease_watch('report', 0);
-- lease revoke, by the holder
SELECT lease_release('report', 'node-a');
-- elect, lock
CALL lease_acquire('report', 'node-a', '30 s');
