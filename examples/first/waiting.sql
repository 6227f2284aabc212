CALL lease_acquire('nightly-report', 'node-a', '30 s');           -- waits without limit, returns the token
CALL lease_acquire('nightly-report', 'node-a', '30 s', '10 s');   -- waits 10 s, NULL if the time was over
CALL lease_watch('nightly-report', 1796054054011191, '1 min');    -- waits until another token is current
