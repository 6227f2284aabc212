-- nightly.sql, run as: psql -X -v owner="$(hostname):$$" -f nightly.sql
\set ON_ERROR_STOP on
SELECT lease_try_once('nightly-report', :'owner', '10 min', lease_period('1 day', 'Europe/Berlin', start => '3 h'), attempts => 3) AS token \gset
\if :{?token}
    BEGIN;
    \ir report.sql
    SELECT lease_run_finish('nightly-report', :token);
    COMMIT;
    SELECT lease_release('nightly-report', :'owner');
\endif
