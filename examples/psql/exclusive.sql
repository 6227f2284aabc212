-- exclusive.sql, run as: psql -X -f exclusive.sql
-- It needs SELECT on leases. If the connection breaks while it sleeps, it fails, so let your scheduler retry it.
\set ON_ERROR_STOP on
\set name 'nightly-report'
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
-- After a failover, all machines sleep until the server grants leases again, and then only the first may run the job.
SELECT extract(epoch FROM now()) AS due FROM pg_sleep_until(lease_recovery_end()) \gset
SELECT CASE WHEN max(expiry) > to_timestamp(:due) THEN false   -- the lease was in use after the job became due
            ELSE lease_try(:'name', :'owner', '10 min') END AS acquired,
       coalesce(max(grants), 0) + 1 AS turn FROM leases WHERE name = :'name' \gset
-- Another machine can even run the whole job between that check and the attempt.
SELECT :'acquired' AND max(grants) <= :turn AS got FROM leases WHERE name = :'name' \gset
\if :got
    -- If report.sql fails, psql stops it, skips the command that sets "reported", and continues below.
    -- This works only while the line with \ir stays one line, and begins with ON_ERROR_STOP off.
    \set ON_ERROR_STOP off
    \set ON_ERROR_STOP on \ir report.sql \set reported true
    \if :{?reported}
        SELECT NOT lease_release(:'name', :'owner') AS lost \gset
        \if :lost
            DO $$ BEGIN RAISE 'the lease was lost'; END $$;
        \endif
    \else
        ROLLBACK;
        SELECT lease_release(:'name', :'owner');
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\else
    SELECT lease_release(:'name', :'owner') WHERE :'acquired' \g /dev/null
    \echo 'another node has it'
\endif
