-- import.sql, run as: psql -X -f import.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
-- After a failover, wait until the server grants leases again.
SELECT pg_sleep_until(lease_recovery_end()) \gset
SELECT lease_try_any(ARRAY['import-1', 'import-2'], :'owner', '30 s') AS slot \gset
\if :{?slot}
    SELECT lease_attach(:'slot', :'owner') AS attached \gset
    \if :attached
        \ir import_one.sql
    \endif
    SELECT NOT lease_release(:'slot', :'owner') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\else
    \echo 'both slots are taken'
\endif
