-- exclusive.sql, run as: psql -X -f exclusive.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT lease_try('nightly-report', :'owner', '10 min') AS got \gset
\if :got
    -- report.sql begins with \set ON_ERROR_STOP on. An error ends report.sql, but not this script.
    \set ON_ERROR_STOP off
    \ir report.sql
    \set failed :ERROR
    \if :failed
        ROLLBACK;
    \endif
    SELECT lease_release('nightly-report', :'owner');
    \if :failed
        \set ON_ERROR_STOP on
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\else
    \echo 'another node has it'
\endif
