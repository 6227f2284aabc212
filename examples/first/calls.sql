CREATE EXTENSION lease;                            -- once in each database, as a superuser

SELECT lease_try('report', 'node-a', '30 s');      -- true: the owner node-a holds the lease for 30 s
SELECT lease_try('report', 'node-b', '30 s');      -- false, at once: node-b skips the job
SELECT lease_renew('report', 'node-a', '30 s');    -- every 10 s of the job. False: the lease is lost, so stop
SELECT name, state, owner, remaining FROM leases;  -- report | held | node-a | 00:00:29.99
SELECT lease_release('report', 'node-a');          -- free for the next owner
