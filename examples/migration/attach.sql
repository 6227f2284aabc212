CALL lease_acquire('migrations', 'node-a', '30 s', '10 min');   -- NULL: not available for 10 minutes
SELECT lease_attach('migrations', 'node-a');                    -- true: migrate, then close this connection
