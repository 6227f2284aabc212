-- The runs have their schema in search_path. They call no function or operator that another role has created there,
-- although its argument types may fit better than those of pg_catalog.
CREATE SCHEMA target;
CREATE ROLE regress_lease_job;
GRANT USAGE ON SCHEMA target TO PUBLIC;
SET search_path = target;
CREATE EXTENSION lease;
RESET search_path;
CREATE TEMP TABLE source AS
SELECT COALESCE(pg_get_function_sqlbody(oid), prosrc) AS text FROM pg_proc WHERE pronamespace = 'target'::regnamespace AND proname ~ '^dist_lock|run|once|purge_all|purge_prefix'
UNION ALL SELECT pg_get_viewdef(oid) FROM pg_class WHERE relnamespace = 'target'::regnamespace AND relname ~ 'run' AND relkind = 'v';
DROP EXTENSION lease;

-- Sets traps: each operator for each pair of types, and each function of pg_catalog that the source names.
DO $$
DECLARE
    types regtype[] := '{text, name, integer, bigint, double precision, interval, timestamp, timestamptz, oid, regclass,
                         regrole, regnamespace, integer[]}';
    trap text := $t$ RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RAISE ''trap''; END'$t$;
    command text;
BEGIN
    FOR command IN
        WITH called AS (SELECT DISTINCT proname, pronargs, provariadic FROM pg_proc, source
                         WHERE pronamespace = 'pg_catalog'::regnamespace AND strpos(text, proname || '(') > 0)
        SELECT format('CREATE FUNCTION target.trap(%s, %s)', a, b) || trap || string_agg(
                   format('; CREATE OPERATOR target.%s (LEFTARG = %s, RIGHTARG = %s, FUNCTION = target.trap)', operator, a, b), '')
          FROM unnest(types) AS a, unnest(types) AS b, unnest('{=, <>, <, <=, >, >=, +, -, *, ||}'::text[]) AS operator
         GROUP BY a, b
        UNION
        SELECT format('CREATE FUNCTION target.%I(%s)', proname, arguments) || trap
          FROM called, unnest(types) AS a, unnest('{text, name, integer, interval}'::text[]) AS b,
               LATERAL (VALUES (1, a::text), (2, a || ', ' || b), (3, b || ', ' || a || ', text')) AS l (count, arguments)
         WHERE count = pronargs OR provariadic <> 0
    LOOP
        EXECUTE command;
    END LOOP;
END $$;

SET search_path = target;
CREATE EXTENSION lease VERSION '1.2'; -- extension only
ALTER EXTENSION lease UPDATE; -- extension only
DROP EXTENSION lease; -- extension only
CREATE EXTENSION lease;
RESET search_path;
SELECT count(*) AS bound_traps FROM pg_depend
 WHERE classid <> 'pg_operator'::regclass
   AND (refobjid IN (SELECT oid FROM pg_operator WHERE oprnamespace = 'target'::regnamespace)
        OR refobjid IN (SELECT oid FROM pg_proc WHERE prosrc ~ 'trap'));

-- These calls reach each statement of the functions.
\set VERBOSITY sqlstate
SET synchronous_commit = off;
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT target.lease_try_once_per('job', 'a', '1 h', '1 h', key => '2020-01-01T00:00:00') AS token \gset
COMMIT;
SELECT target.lease_run_start_per('job', 'a', '1 h', key => '2020-01-01T00:00:00');
SELECT target.lease_run_start('job', 'a', 'other');
SELECT target.lease_run_start('job', 'b', 'other');
SELECT target.lease_run_forget('job', '2020-01-01T00:00:00');
SELECT target.lease_run_finish('job', :token, true, 'detail');
SELECT target.lease_run_finish('job', :token);
SELECT target.lease_try_once('job', 'a', '1 h', '2020-01-01T00:00:00');
SELECT due FROM target.lease_run_check('job', '1 min', key => '2020-01-01T00:00:00');
SELECT due FROM target.lease_run_check('job', '1 h', key => '2020-01-01T00:00:01');
SELECT due FROM target.dist_lock_schedule('job', '1 h', NULL, '0', 2, NULL, NULL, NULL, '2020-01-01T00:00:00');
SELECT due FROM target.dist_lock_schedule('job', '100 years', 'UTC', '0', 2, '1 s', '99 years', NULL, NULL);
SELECT due FROM target.dist_lock_schedule('free', '100 years', 'UTC', '0', 2, NULL, NULL, NULL, NULL);
SET ROLE regress_lease_job;
SELECT target.lease_run_finish('own', target.lease_try_once('own', 'a', '1 h', 'key'));
SELECT target.lease_run_forget('job', '2020-01-01T00:00:00');
RESET ROLE;
SELECT target.lease_run_due('own', 'key');
SELECT target.lease_run_purge('0');
CALL target.lease_purge_prefix('0', 'ow');
CALL target.lease_purge_all('0', keep_last => false);

DROP EXTENSION lease;
SET client_min_messages = warning;
DROP SCHEMA target CASCADE;
DROP ROLE regress_lease_job;
