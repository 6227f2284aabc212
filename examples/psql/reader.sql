-- reader.sql, run as: psql -X -f reader.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT array_agg('files-' || i) AS slots FROM generate_series(1, 50) AS i \gset
-- An attached lease is released even if an error stops this script. The hosted script cannot attach.
SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') AS can_attach \gset
-- After a failover, wait until the server grants leases again.
SELECT pg_sleep_until(lease_recovery_end()) \gset
SELECT CASE WHEN NOT EXISTS (SELECT FROM leases WHERE name = 'files-writer' AND state = 'held')
            THEN lease_try_any(:'slots', :'owner', '10 min') END AS slot \gset
\if :{?slot}
    SELECT lease_attach(:'slot', :'owner') WHERE :'can_attach' \g /dev/null
    \ir read.sql
    SELECT NOT lease_release(:'slot', :'owner') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\else
    \echo 'a writer needs the files, or all slots are taken'
\endif
