-- Compares the privileges and planner properties of every object of the extension with a written list.
CREATE EXTENSION lease;

CREATE TABLE listed_functions (name text, arguments text, acl text, kind "char", volatile "char", parallel "char", cost real, strict boolean, security_definer boolean, leakproof boolean, settings text[]);
INSERT INTO listed_functions VALUES
    ('lease_acquire',   'IN name text, IN owner text, IN ttl interval, IN wait interval DEFAULT NULL::interval, INOUT token bigint DEFAULT NULL::bigint', 'public', 'p', 'v', 'u', 1, false, false, false, NULL),
    ('lease_activity',  'OUT name text, OUT pid integer, OUT kind text, OUT waits_since timestamp with time zone', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_acquire_all', 'IN names text[], IN owner text, IN ttl interval, IN wait interval DEFAULT NULL::interval, INOUT tokens bigint[] DEFAULT NULL::bigint[]', 'public', 'p', 'v', 'u', 1, false, false, false, NULL),
    ('lease_attach',    'name text, owner text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_break',     'name text', 'owner', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_detach',    'name text, owner text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_fence',     'name text, token bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_fenced',    '', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_hand_over', 'name text, owner text, successor text DEFAULT NULL::text, token bigint DEFAULT NULL::bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_poll', 'name text, owner text, ttl interval, INOUT token bigint DEFAULT NULL::bigint, OUT "position" integer', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_poll_all', 'names text[], owner text, ttl interval, OUT tokens bigint[], OUT "position" integer', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('dist_lock_places', 'OUT name text, OUT pid integer, OUT kind text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_purge',     'idle interval', 'owner', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_purge_batches', 'IN idle interval, INOUT deleted bigint DEFAULT NULL::bigint', 'owner', 'p', 'v', 'u', 1, false, false, false, NULL),
    ('lease_recovery_end', '', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_release',   'name text, owner text, keep interval DEFAULT NULL::interval, token bigint DEFAULT NULL::bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_release_all', 'owner text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_reopen',    'name text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_renew',     'name text, owner text, ttl interval, token bigint DEFAULT NULL::bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_renew_all', 'names text[], owner text, ttl interval', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_renew_each', 'names text[], owners text[], ttls interval[], tokens bigint[]', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_release_nowait', 'name text, owner text, keep interval DEFAULT NULL::interval, token bigint DEFAULT NULL::bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, '{lock_timeout=10ms}'),
    ('lease_period', 'every interval, zone text DEFAULT NULL::text, start interval DEFAULT ''@ 0''::interval, at timestamp with time zone DEFAULT clock_timestamp()', 'public', 'f', 's', 's', 100, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_run_due', 'name text, key text, attempts integer DEFAULT 1', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_run_start', 'name text, owner text, key text, attempts integer DEFAULT 1', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_run_finish', 'name text, token bigint, succeeded boolean DEFAULT true, detail text DEFAULT NULL::text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_run_forget', 'name text, key text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_run_purge', 'older_than interval, name text DEFAULT NULL::text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_try_once', 'name text, owner text, ttl interval, key text, attempts integer DEFAULT 1', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_run_check', 'name text, every interval, zone text DEFAULT NULL::text, start interval DEFAULT ''@ 0''::interval, attempts integer DEFAULT 1, INOUT key text DEFAULT NULL::text, OUT due boolean, OUT succeeded boolean, OUT period_start timestamp with time zone, OUT warning text, OUT overlap text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_run_start_per', 'name text, owner text, every interval, zone text DEFAULT NULL::text, start interval DEFAULT ''@ 0''::interval, attempts integer DEFAULT 1, key text DEFAULT NULL::text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_try_once_per', 'name text, owner text, ttl interval, every interval, zone text DEFAULT NULL::text, start interval DEFAULT ''@ 0''::interval, attempts integer DEFAULT 1, key text DEFAULT NULL::text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('lease_purge_all', 'IN older_than interval, IN name text DEFAULT NULL::text, IN keep_last boolean DEFAULT true, INOUT leases bigint DEFAULT NULL::bigint, INOUT runs bigint DEFAULT NULL::bigint', 'public', 'p', 'v', 'u', 100, false, false, false, NULL),
    ('lease_purge_prefix', 'IN older_than interval, IN prefix text, IN keep_last boolean DEFAULT true, INOUT leases bigint DEFAULT NULL::bigint, INOUT runs bigint DEFAULT NULL::bigint', 'public', 'p', 'v', 'u', 100, false, false, false, NULL),
    ('dist_lock_purge_leases', 'names text[], idle interval', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('dist_lock_check_run', 'name text, every interval, zone text, start interval, attempts integer, INOUT key text, OUT due boolean, OUT succeeded boolean, OUT period_start timestamp with time zone, OUT period_end timestamp with time zone, OUT warning text, OUT overlap text, OUT attempt integer, OUT unfinished bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_start_run', 'name text, owner text, token bigint, every interval, zone text, start interval, attempts integer, key text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_purge_runs', 'older_than interval, name text, keep_last boolean, INOUT after timestamp with time zone, OUT deleted bigint, OUT refused boolean', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp",jit=off,plan_cache_mode=force_custom_plan}'),
    ('dist_lock_is_related', 'role name', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_overdue', 'name text, every interval', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_schedule', 'name text, every interval, zone text, start interval, attempts integer, retry_after interval, within interval, owner text, INOUT open_key text, OUT key text, OUT due boolean, OUT seconds double precision, OUT warning text', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_overlap', 'name text, key text, every interval, period_start timestamp with time zone, period_end timestamp with time zone', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_period_of', 'key text, every interval, zone text, start interval, OUT period_start timestamp with time zone, OUT period_end timestamp with time zone', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_purge_keys', 'names text[], keys text[], cutoff timestamp with time zone, keep_last boolean, OUT deleted bigint, OUT refused boolean', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp",jit=off,plan_cache_mode=force_custom_plan}'),
    ('dist_lock_add_run', 'name text, owner text, key text, attempts integer, token bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('dist_lock_prepare_write', 'name text, token bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, '{"search_path=pg_catalog, pg_temp"}'),
    ('dist_lock_require', 'condition boolean, code text, message text', 'public', 'f', 's', 'u', 100, false, false, false, NULL),
    ('lease_set_note',  'name text, owner text, note text, token bigint DEFAULT NULL::bigint', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_skip_recovery', '', 'owner', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_token',     'name text, owner text', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_try',       'name text, owner text, ttl interval', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_try_all',   'names text[], owner text, ttl interval', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_try_any',   'names text[], owner text, ttl interval', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_try_each', 'names text[], owners text[], ttls interval[]', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_release_each', 'names text[], owners text[], keeps interval[]', 'public', 'f', 'v', 'u', 10000, false, false, false, NULL),
    ('lease_watch',     'IN name text, IN known bigint, IN wait interval DEFAULT NULL::interval, INOUT token bigint DEFAULT NULL::bigint', 'public', 'p', 'v', 'u', 1, false, false, false, NULL);

-- Lists the roles with EXECUTE.
CREATE FUNCTION who(acl aclitem[], owner oid) RETURNS text LANGUAGE sql AS $$
    SELECT string_agg(CASE WHEN grantee = 0 THEN 'public' WHEN grantee = owner THEN 'owner' ELSE grantee::regrole::text END || CASE WHEN is_grantable THEN '*' ELSE '' END, ',' ORDER BY grantee)
      FROM aclexplode(coalesce(acl, acldefault('f', owner)))
     WHERE privilege_type = 'EXECUTE' AND (grantee <> owner OR acl IS NOT NULL AND NOT EXISTS (SELECT FROM aclexplode(acl) WHERE grantee = 0))
$$;
CREATE TEMP VIEW actual_functions AS
    SELECT proname::text, pg_get_function_arguments(p.oid), who(proacl, proowner), prokind, provolatile, proparallel, procost, proisstrict, prosecdef, proleakproof, proconfig
      FROM pg_proc p JOIN pg_depend d ON d.classid = 'pg_proc'::regclass AND d.objid = p.oid AND d.deptype = 'e'
     WHERE d.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'lease');
SELECT 'missing or different' AS listed, * FROM (TABLE listed_functions EXCEPT TABLE actual_functions) l;
SELECT 'not listed or different' AS actual, * FROM (TABLE actual_functions EXCEPT TABLE listed_functions) a;
SELECT count(*) FROM actual_functions;

-- Lists the privileges of PUBLIC, column privileges, owners and options of the tables, the views and the
-- sequence.
SELECT relname, relkind, relrowsecurity, reloptions, relowner = (SELECT extowner FROM pg_extension WHERE extname = 'lease') AS extensions_owner,
       (SELECT string_agg(privilege_type, ', ' ORDER BY privilege_type) FROM aclexplode(relacl) WHERE grantee = 0) AS public,
       (SELECT count(*) FROM aclexplode(relacl) WHERE grantee NOT IN (0, relowner)) AS others,
       (SELECT count(*) FROM pg_attribute WHERE attrelid = c.oid AND attacl IS NOT NULL) AS column_grants
  FROM pg_class c JOIN pg_depend d ON d.classid = 'pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e' WHERE d.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'lease') ORDER BY 1;
-- Apart from these objects, only row and array types belong to the extension.
SELECT classid::regclass, count(*) FROM pg_depend WHERE deptype = 'e' AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'lease') AND classid NOT IN ('pg_proc'::regclass, 'pg_class'::regclass, 'pg_type'::regclass) GROUP BY 1 ORDER BY 1;

-- pg_dump keeps an administrator's REVOKE or GRANT, because the server has recorded the initial privileges.
SELECT count(*) FROM pg_init_privs WHERE privtype = 'e' AND classoid = 'pg_proc'::regclass AND objoid IN ('lease_break(text)'::regprocedure, 'lease_purge(interval)'::regprocedure);

-- Calls and reads everything as a role without grants.
CREATE ROLE regress_lease_nobody;
SET ROLE regress_lease_nobody;
SELECT lease_try('job', 'a', '1 h'), lease_token('job', 'a') > 0 AS token, lease_fence('job', lease_token('job', 'a')), (SELECT count(*) FROM leases) AS leases, (SELECT count(*) >= 0 FROM lease_waiters) AS waiters;
\set VERBOSITY sqlstate
SELECT lease_break('job');
SELECT lease_skip_recovery();
SELECT lease_purge('1 h');
SELECT * FROM dist_lock;
SELECT * FROM dist_lock_token;
INSERT INTO leases (name) VALUES ('x');
COMMENT ON FUNCTION lease_try(text, text, interval) IS 'mine';
\set VERBOSITY default
CREATE TEMP TABLE mine (v int);
CREATE TRIGGER fenced BEFORE INSERT ON mine FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('job');
RESET ROLE;
DROP TABLE mine;

DROP VIEW actual_functions;
DROP TABLE listed_functions;
DROP FUNCTION who(aclitem[], oid);
DROP EXTENSION lease;

-- Default privileges open no table, view or sequence of an update. lease_recovery is public, and cannot be changed.
-- dist_lock_guard has neither rows nor columns.
CREATE EXTENSION lease VERSION '1.0';
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO regress_lease_nobody;
ALTER DEFAULT PRIVILEGES GRANT ALL ON SEQUENCES TO regress_lease_nobody;
ALTER EXTENSION lease UPDATE;
SELECT DISTINCT relname FROM pg_class, aclexplode(relacl) WHERE grantee = 'regress_lease_nobody'::regrole ORDER BY 1;
DROP OWNED BY regress_lease_nobody;
DROP EXTENSION lease;
DROP ROLE regress_lease_nobody;
