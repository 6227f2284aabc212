-- tick.sql, run as: psql -X -f tick.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
-- After a failover, fail instead of waiting, because the `keep` of a late tick would block the next one.
SELECT lease_recovery_end() IS NOT NULL AS recovering \gset
\if :recovering
    DO $$ BEGIN RAISE 'the server grants no leases yet, because it is recovering from a failover or crash'; END $$;
\endif
SELECT lease_try('tick', :'owner', '30 s') AS got \gset
\if :got
    INSERT INTO ticks DEFAULT VALUES;
    SELECT NOT lease_release('tick', :'owner', keep => '55 s') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\endif
