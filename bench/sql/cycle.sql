SELECT lease_try('job', 'me', '30 s');
SELECT lease_release('job', 'me');
