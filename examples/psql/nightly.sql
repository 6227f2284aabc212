-- nightly.sql, run as: psql -X -f nightly.sql
-- Runs your report.sql once a day, which must not commit. If it fails, this script rolls it back, records the failure, and
-- exits with 3. Nothing renews the lease, so choose a TTL longer than the report takes, or attach the lease.
-- If the connection breaks while the script sleeps after a failover, it fails, so let your scheduler retry it.
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
\set every '1 day'
\set zone 'Europe/Berlin'
\set start '3 h'
-- After a failover, wait until the server grants leases again. The key stays that of the day when the job was due.
SELECT lease_period(:'every', :'zone', :'start', now()) AS key FROM pg_sleep_until(lease_recovery_end()) \gset
SELECT lease_try_once_per('nightly-report', :'owner', '10 min', :'every', :'zone', :'start', attempts => 3, key => :'key') AS token \gset
\if :{?token}
    BEGIN;
    -- If report.sql fails, psql stops it, skips the command that sets "reported", and continues below.
    -- This works only while the line with \ir stays one line, and begins with ON_ERROR_STOP off.
    \set ON_ERROR_STOP off
    \set ON_ERROR_STOP on \ir report.sql \set reported true
    \if :{?reported}
        SELECT lease_run_finish('nightly-report', :token);
        COMMIT;
        SELECT lease_release('nightly-report', :'owner');
    \else
        ROLLBACK;
        SELECT lease_run_finish('nightly-report', :token, false, :'LAST_ERROR_MESSAGE');
        SELECT lease_release('nightly-report', :'owner');
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\endif
