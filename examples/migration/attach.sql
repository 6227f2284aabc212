CALL lease_acquire('migrations', 'node-a', '30 s', '10 min');   -- NULL: not available for 10 minutes
SELECT lease_attach('migrations', 'node-a');                    -- true: migrate now, and keep this connection open
SELECT lease_release('migrations', 'node-a');                   -- false: the lease was lost, so report a failure
