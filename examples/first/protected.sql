-- protected.sql, run as: psql -X -f protected.sql
\set ON_ERROR_STOP on
\set name 'maintenance'
SELECT gen_random_uuid() AS owner \gset
-- After a failover, all machines sleep until the server grants leases again, and then only the first may run the job.
SELECT extract(epoch FROM now()) AS due FROM pg_sleep_until(lease_recovery_end()) \gset
SELECT CASE WHEN max(expiry) > to_timestamp(:due) THEN false   -- the lease was in use after the job became due
            WHEN lease_try(:'name', :'owner', '30 s') THEN lease_attach(:'name', :'owner') ELSE false END AS acquired,
       coalesce(max(grants), 0) + 1 AS turn FROM leases WHERE name = :'name' \gset
-- Another machine can even run the whole job between that check and the attempt.
SELECT :'acquired' AND max(grants) <= :turn AS mine FROM leases WHERE name = :'name' \gset
\if :mine
    VACUUM (ANALYZE);   -- your job, however long it takes
    SELECT NOT lease_release(:'name', :'owner') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'the lease was lost'; END $$;
    \endif
\else
    \echo 'another machine has the lease'
\endif
