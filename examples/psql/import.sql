-- import.sql, run as: psql -X -v owner="$(hostname):$$" -f import.sql
\set ON_ERROR_STOP on
SELECT lease_try_any(ARRAY['import-1', 'import-2'], :'owner', '30 s') AS slot \gset
\if :{?slot}
    SELECT lease_attach(:'slot', :'owner') AS attached \gset
    \if :attached
        \ir import_one.sql
    \endif
\else
    \echo 'both slots are taken'
\endif
