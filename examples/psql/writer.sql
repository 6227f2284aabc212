-- writer.sql, run as: psql -X -f writer.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT array_agg('files-' || i) AS slots FROM generate_series(1, 50) AS i \gset
-- An attached lease is released even if an error stops this script. The hosted script cannot attach.
SELECT EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') AS can_attach \gset
CALL lease_acquire('files-writer', :'owner', '20 min') \g /dev/null
SELECT lease_attach('files-writer', :'owner') WHERE :'can_attach' \g /dev/null
CALL lease_acquire_all(:'slots', :'owner', '10 min', '10 min') \gset
\if :{?tokens}
    SELECT lease_attach(slot, :'owner') FROM unnest(:'slots'::text[]) AS slot WHERE :'can_attach' \g /dev/null
    \ir write.sql
    SELECT NOT (lease_release_all(:'owner') @> :'slots') AS lost \gset
    \if :lost
        DO $$ BEGIN RAISE 'a lease was lost'; END $$;
    \endif
\else
    SELECT lease_release('files-writer', :'owner') \g /dev/null
    \echo 'a reader has not finished within ten minutes'
\endif
