CREATE EXTENSION lease;
SELECT gen_random_uuid() AS me, gen_random_uuid() AS rival \gset

SELECT lease_try('report', :'me', '30 s');     -- true: I hold the lease for 30 s
SELECT lease_try('report', :'rival', '30 s');  -- false, without waiting
SELECT lease_renew('report', :'me', '30 s');   -- the heartbeat; false means that the lease was lost
SELECT name, state, remaining FROM leases;     -- report | held | 00:00:29.99
SELECT lease_release('report', :'me');
