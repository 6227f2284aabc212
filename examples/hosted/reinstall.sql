-- Installs the hosted script again after lease_internal was dropped, and keeps the leases and runs. If it fails, it
-- changes nothing. Run it as the owner, with the schema of dist_lock: psql -v schema=public -f reinstall.sql
\set ON_ERROR_STOP on
BEGIN;
LOCK TABLE :"schema".dist_lock, :"schema".dist_lock_run;
CREATE TEMP TABLE saved_lease ON COMMIT DROP AS TABLE :"schema".dist_lock;
CREATE TEMP TABLE saved_run ON COMMIT DROP AS TABLE :"schema".dist_lock_run;
\ir ../../sql/hosted/drop.sql
SET LOCAL search_path = :"schema";
RESET client_min_messages;
\ir ../../sql/lease-hosted-plain.sql
INSERT INTO dist_lock TABLE saved_lease;
INSERT INTO dist_lock_run TABLE saved_run;
COMMIT;
