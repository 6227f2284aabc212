CREATE EXTENSION lease;   -- once in each database, as a superuser

-- Replace 'node-a' with a random UUID that is new for each attempt.
SELECT lease_try('nightly-report', 'node-a', '30 s');     -- true: run the job; false: skip it

-- Renew the lease every 10 seconds while the job runs.
SELECT lease_renew('nightly-report', 'node-a', '30 s');   -- false: the lease is lost, stop the job

-- Release the lease when the job ends.
SELECT lease_release('nightly-report', 'node-a');
