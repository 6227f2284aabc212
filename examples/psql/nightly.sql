-- nightly.sql, run as: psql -X -f nightly.sql
\set ON_ERROR_STOP on
\set host `hostname`
SELECT :'host' || ':' || gen_random_uuid() AS owner \gset
SELECT lease_try_once_per('nightly-report', :'owner', '10 min', '1 day', 'Europe/Berlin', start => '3 h', attempts => 3) AS token \gset
\if :{?token}
    BEGIN;
    -- Keep the three commands below on one line. An error then stops report.sql and skips the last command,
    -- but this script continues, because ON_ERROR_STOP was off when the line began.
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
