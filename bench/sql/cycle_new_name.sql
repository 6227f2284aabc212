\set n :n + 1
SELECT lease_try(:n, 'me', '30 s');
SELECT lease_release(:n, 'me');
