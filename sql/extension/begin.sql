-- Starts the install script. The Makefile joins the parts in this folder with those in sql/runs.
-- Invariant: the script adopts no existing object, and calls no function or operator that another role has created.
\echo Use "CREATE EXTENSION lease" to load this file. \quit

-- With both forms in one database, clients could take the same lease in two tables.
DO LANGUAGE plpgsql 'BEGIN IF pg_catalog.to_regclass(''lease_internal.gate'') IS NOT NULL THEN
    RAISE duplicate_object USING MESSAGE = ''the database already has the functions of lease-hosted.sql'',
        HINT = ''To replace them and keep the leases, run move-to-extension.sql.''; END IF; END';
