\set n :n + 1
CALL lease_acquire(:n, 'me', '30 s');
SELECT lease_release(:n, 'me');
