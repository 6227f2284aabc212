-- Skips the recovery period of a planned switchover. Run it with psql -f on the new primary, as a superuser in a database
-- that has the extension, and only if the old primary was shut down cleanly, outside a recovery period, while this
-- standby was connected.
\set ON_ERROR_STOP on
SELECT extnamespace::regnamespace AS schema FROM pg_extension WHERE extname = 'lease' \gset
SELECT :schema.lease_recovery_end();  -- also loads the setting
DO $$ BEGIN
    IF current_setting('lease.failover_grace') = '0' THEN
        RAISE 'lease.failover_grace is already 0, so failovers are not protected'
            USING HINT = 'If this script was interrupted, restore the setting with ALTER SYSTEM, and reload.';
    ELSIF (SELECT source NOT IN ('default', 'configuration file') FROM pg_settings WHERE name = 'lease.failover_grace') THEN
        RAISE 'lease.failover_grace is set for this database, role or connection, so ALTER SYSTEM cannot lower it'
            USING HINT = 'Let this period pass. To skip the next one, move the setting to postgresql.conf.';
    END IF;
END $$;
SELECT current_setting(name) AS usual, sourcefile LIKE '%/postgresql.auto.conf' IS TRUE AS was_altered
  FROM pg_settings WHERE name = 'lease.failover_grace' \gset
ALTER SYSTEM SET lease.failover_grace = 0;
SELECT pg_reload_conf();
\echo Leases are granted again. Do not interrupt this script, which restores lease.failover_grace to :usual after that time.
SELECT pg_sleep_for(:'usual');  -- restoring it earlier would resume the period
\if :was_altered
    ALTER SYSTEM SET lease.failover_grace = :'usual';
\else
    ALTER SYSTEM RESET lease.failover_grace;
\endif
SELECT pg_reload_conf();
