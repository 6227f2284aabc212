-- tick.sql, run as: psql -X -f tick.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
-- After a failover, wait until the server grants leases again.
SELECT pg_sleep_until(lease_recovery_end()) \gset
SELECT lease_try('tick', :'owner', '30 s') AS got \gset
\if :got
    INSERT INTO ticks DEFAULT VALUES;
    SELECT NOT lease_release('tick', :'owner', keep => '55 s') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\endif
