SELECT lease_try('report', 'a', '30 s'), lease_try('report', 'b', '30 s');
-- t|f
SELECT lease_token('report', 'a'), lease_renew('report', 'a', '30 s');
-- 1798312800000001|t
CALL lease_acquire('report', 'b', '30 s', wait => '100 ms');   -- times out, so the token is NULL
--
SELECT lease_try_any('{report,spare}', 'b', '30 s');
-- spare
SELECT lease_release('report', 'a', keep => '1 h'), lease_try('report', 'b', '30 s');
-- t|f
