-- Registers this version as an update of an installation that was made with pg_tle. Run this file as a member of
-- pgtle_admin, and then run ALTER EXTENSION lease_hosted UPDATE as the extension's owner.
DO $update$
DECLARE
    callers_path CONSTANT pg_catalog.text := pg_catalog.current_setting('search_path');
    new_version CONSTANT integer[] := '{@version@}';
    installed pg_catalog.text;
BEGIN
    SET LOCAL search_path = pg_catalog, pg_temp;
    SELECT extversion INTO installed FROM pg_extension WHERE extname = 'lease_hosted';
    IF NOT FOUND THEN
        RAISE undefined_object USING MESSAGE = 'extension "lease_hosted" is not installed in this database',
            HINT = 'Use lease-tle.sql for a new installation, and lease-hosted-plain.sql without pg_tle.';
    ELSIF string_to_array(installed, '.')::integer[] < new_version THEN
        BEGIN
            PERFORM pgtle.install_update_path('lease_hosted', installed, array_to_string(new_version, '.'), $lease$
\ir as-extension.sql
$lease$);
        EXCEPTION WHEN duplicate_object THEN -- This file has run before.
        END;
        -- A dump names no version, so its restore would otherwise install the old one again.
        PERFORM pgtle.set_default_version('lease_hosted', array_to_string(new_version, '.'));
    END IF;
    PERFORM set_config('search_path', callers_path, true);
END $update$;
