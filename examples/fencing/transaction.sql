BEGIN;
SELECT lease_fence('job', 41);   -- fails with SQLSTATE LEASE if token 41 is not current: stop the job
UPDATE ...;
COMMIT;
