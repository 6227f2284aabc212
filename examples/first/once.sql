-- once.sql, run as: psql -X -f once.sql
\set ON_ERROR_STOP on
CREATE EXTENSION IF NOT EXISTS lease;   -- remove this line if you use the hosted script
CREATE TABLE IF NOT EXISTS report (made timestamptz);

-- After a failover, wait until the server grants leases again. The key stays that of the day when the job was due.
\set every '1 day'
\set zone 'Europe/Berlin'
SELECT lease_period(:'every', :'zone', '0', now()) AS key FROM pg_sleep_until(lease_recovery_end()) \gset

-- Take the lease for 30 s, unless today's report is done.
SELECT gen_random_uuid() AS owner \gset
SELECT lease_try_once_per('report', :'owner', '30 s', :'every', :'zone', attempts => 3, key => :'key') AS token \gset
\if :{?token}
    SELECT lease_renew('report', :'owner', '30 s');   -- every 10 s of a long job. False: stop
    BEGIN;
    SELECT lease_fence('report', :token);             -- fails if the lease is lost, so no late write commits
    INSERT INTO report VALUES (now());
    SELECT lease_run_finish('report', :token);
    COMMIT;
    SELECT lease_release('report', :'owner');
\endif
SELECT attempt, owner, state FROM lease_runs;
