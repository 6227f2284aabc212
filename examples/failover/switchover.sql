-- Skips the recovery period of a planned switchover. Run it on the new primary as a superuser, and only if the old one
-- was shut down cleanly, outside a recovery period, while this standby was connected.
SELECT lease_recovery_end();  -- also loads the setting
SELECT current_setting('lease.failover_grace') AS usual \gset
ALTER SYSTEM SET lease.failover_grace = 0;
SELECT pg_reload_conf();
SELECT pg_sleep_for(:'usual');  -- restoring it earlier would resume the period
ALTER SYSTEM RESET lease.failover_grace;
SELECT pg_reload_conf();
