-- Prepares this session to install the extension or the hosted script into a schema of its own.
--
-- If lease is already in public, a schema tool can fail with "cannot drop table dist_lock", "cannot drop view
-- dist_lock_guard" or "cannot drop sequence dist_lock_token".
-- Tell it to skip the tables dist_lock, dist_lock_note and dist_lock_run, and
-- the schema lease_internal:
--
--   Rails            ActiveRecord::SchemaDumper.ignore_tables. With the hosted script, set it only for schema.rb, because
--                    it makes structure.sql fail to load, and run the script after loading either file.
--   MikroORM 6       skipTables and ignoreSchema
--   Atlas            --exclude 'public.dist_lock*' --exclude lease_internal
--   DatabaseCleaner  the strategy's except
--   Laravel          the connection's dont_drop
--   Sequelize        skip in dropAllTables
--   Alembic          include_name in context.configure
--
-- MikroORM 7, drizzle-kit push, TypeORM, Laravel with --drop-views, Flyway's clean and Liquibase's dropAll need a separate
-- schema. To get one, stop the jobs, uninstall lease, and install it again. That deletes all leases and runs.
CREATE SCHEMA lease;
GRANT USAGE ON SCHEMA lease TO PUBLIC;
SET search_path = lease;
