-- exclusive.sql, run as: psql -X -f exclusive.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT lease_try('nightly-report', :'owner', '10 min') AS got \gset
\if :got
    -- An error must stop report.sql, but not this script. For this script, psql uses the value that
    -- ON_ERROR_STOP had at the start of the line, so keep the line with \ir in one piece.
    -- It sets "reported" only if the report succeeds.
    \set ON_ERROR_STOP off
    \set ON_ERROR_STOP on \ir report.sql \set reported true
    \if :{?reported}
        SELECT lease_release('nightly-report', :'owner');
    \else
        ROLLBACK;
        SELECT lease_release('nightly-report', :'owner');
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\else
    \echo 'another node has it'
\endif
