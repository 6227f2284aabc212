-- The hosted script as an extension's install or update script, for pg_tle.
\ir all.sql
SET LOCAL search_path = pg_catalog, pg_temp;
-- Otherwise pg_dump would leave out the rows of an extension's tables.
DO $$
DECLARE
    relation oid;
BEGIN
    FOR relation IN
        SELECT c.oid FROM pg_class AS c, lease_internal.home()
         WHERE relkind = 'r' AND relpersistence = 'p'
           AND (relnamespace = 'lease_internal'::regnamespace::oid
                OR c.oid IN (SELECT lease_internal.public_relations(home.schema)::oid))
    LOOP
        PERFORM pg_catalog.pg_extension_config_dump(relation, '');
    END LOOP;
END $$;
