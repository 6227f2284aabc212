-- maintenance.sql, run as: psql -X -f maintenance.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
CALL lease_acquire('maintenance', :'owner', '30 s', '1 h') \gset
\if :{?token}
    SELECT lease_attach('maintenance', :'owner') AS attached \gset
    \if :attached
        VACUUM (ANALYZE) events;
        REINDEX TABLE CONCURRENTLY events;
    \endif
    SELECT NOT lease_release('maintenance', :'owner') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\else
    \echo 'another node held the lease for an hour'
\endif
