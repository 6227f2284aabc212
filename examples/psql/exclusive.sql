-- exclusive.sql, run as: psql -X -f exclusive.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
-- After a failover, wait until the server grants leases again.
SELECT pg_sleep_until(lease_recovery_end()) IS NOT NULL AS delayed \gset
SELECT lease_try('nightly-report', :'owner', '10 min') AS got \gset
\if :got
    -- All delayed machines wake together, and must find the lease held, however short the job is.
    SELECT pg_sleep(1) WHERE :'delayed' \g /dev/null
    -- If report.sql fails, psql stops it, skips the command that sets "reported", and continues below.
    -- This works only while the line with \ir stays one line, and begins with ON_ERROR_STOP off.
    \set ON_ERROR_STOP off
    \set ON_ERROR_STOP on \ir report.sql \set reported true
    \if :{?reported}
        SELECT NOT lease_release('nightly-report', :'owner') AS lost \gset
        \if :lost
            DO $$ BEGIN RAISE 'the lease was lost'; END $$;
        \endif
    \else
        ROLLBACK;
        SELECT lease_release('nightly-report', :'owner');
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\else
    \echo 'another node has it'
\endif
