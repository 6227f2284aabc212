-- writer.sql, run as: psql -X -f writer.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT array_agg('files-' || i) AS slots FROM generate_series(1, 50) AS i \gset
CALL lease_acquire('files-writer', :'owner', '20 min') \g /dev/null
CALL lease_acquire_all(:'slots', :'owner', '10 min', '10 min') \gset
\if :{?tokens}
    \ir write.sql
\else
    \echo 'a reader has not ended for ten minutes'
\endif
SELECT lease_release_all(:'owner');
