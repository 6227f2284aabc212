CALL lease_acquire('nightly-report', 'node-a', '30 s');           -- no timeout; returns the token
CALL lease_acquire('nightly-report', 'node-a', '30 s', '10 s');   -- returns NULL after 10 s
CALL lease_watch('nightly-report', 1796054054011191, '1 min');    -- waits until the holder changes
