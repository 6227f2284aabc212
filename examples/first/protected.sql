-- protected.sql, run as: psql -X -f protected.sql
\set ON_ERROR_STOP on
SELECT gen_random_uuid() AS owner \gset
-- After a failover, wait until leases are granted. The winner then pauses, so that all others see it.
SELECT pg_sleep_until(lease_recovery_end()) IS NOT NULL AS delayed \gset
SELECT CASE WHEN lease_try('maintenance', :'owner', '30 s') THEN lease_attach('maintenance', :'owner') ELSE false END AS mine \gset
\if :mine
    SELECT pg_sleep(1) WHERE :'delayed' \g /dev/null
    VACUUM (ANALYZE);   -- your job, however long it takes
    SELECT NOT lease_release('maintenance', :'owner') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\else
    \echo 'another machine has the lease'
\endif
