CALL lease_acquire('job', 'me', '30 s');
SELECT lease_release('job', 'me');
