-- Skips the recovery period of a planned switchover. Run it on the new primary as a superuser, and only if the old one
-- was shut down cleanly, outside a recovery period, while this standby was connected.
SELECT lease_recovery_end();  -- also loads the setting
SELECT current_setting(name) AS usual, sourcefile LIKE '%/postgresql.auto.conf' IS TRUE AS was_altered
  FROM pg_settings WHERE name = 'lease.failover_grace' \gset
ALTER SYSTEM SET lease.failover_grace = 0;
SELECT pg_reload_conf();
SELECT pg_sleep_for(:'usual');  -- restoring it earlier would resume the period
\if :was_altered
    ALTER SYSTEM SET lease.failover_grace = :'usual';
\else
    ALTER SYSTEM RESET lease.failover_grace;
\endif
SELECT pg_reload_conf();
