-- SET report node-a NX PX 30000
SELECT lease_try('report', 'node-a', '30 s');
-- a script that compares the value, then PEXPIRE
SELECT lease_renew('report', 'node-a', '30 s');
-- INCR report:token, for fencing
SELECT lease_token('report', 'node-a');
-- PTTL report
SELECT remaining FROM leases WHERE name = 'report';
-- a script that compares the value, then DEL
SELECT lease_release('report', 'node-a');
-- polling, or keyspace notifications
CALL lease_acquire('report', 'node-a', '30 s', '1 min');
