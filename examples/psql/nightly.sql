-- nightly.sql, run as: psql -X -f nightly.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT lease_try_once_per('nightly-report', :'owner', '10 min', '1 day', 'Europe/Berlin', start => '3 h', attempts => 3) AS token \gset
\if :{?token}
    BEGIN;
    -- An error must stop report.sql, but not this script. For this script, psql uses the value that
    -- ON_ERROR_STOP had at the start of the line, so keep the line with \ir in one piece.
    -- It sets "reported" only if the report succeeds.
    \set ON_ERROR_STOP off
    \set ON_ERROR_STOP on \ir report.sql \set reported true
    \if :{?reported}
        SELECT lease_run_finish('nightly-report', :token);
        COMMIT;
        SELECT lease_release('nightly-report', :'owner');
    \else
        ROLLBACK;
        SELECT lease_run_finish('nightly-report', :token, false, :'LAST_ERROR_MESSAGE');
        SELECT lease_release('nightly-report', :'owner');
        DO $$ BEGIN RAISE 'the report failed'; END $$;
    \endif
\endif
