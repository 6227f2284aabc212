-- Each node that can lead. Replace 'node-a' with a random owner.
BEGIN;
CALL lease_acquire('leader', 'node-a', '10 s');
SELECT lease_set_note('leader', 'node-a', '10.0.0.7:8080');
COMMIT;
