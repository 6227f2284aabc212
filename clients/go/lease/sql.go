// Code generated from clients/statements.sql. DO NOT EDIT.

package lease

// inspect_connection()
const sqlInspectConnection = "SELECT CASE WHEN n.oid IS NULL THEN 'lease is not installed in this database: run CREATE EXTENSION lease, or lease-hosted-plain.sql on managed PostgreSQL' WHEN f.is_supported IS NOT TRUE THEN 'the database needs lease 1.3 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql' END AS problem, pg_catalog.quote_ident(n.nspname) AS schema, pg_catalog.current_database() AS database, CURRENT_USER AS role, pg_catalog.pg_backend_pid() AS pid, ('the role lacks privileges: run GRANT EXECUTE ON FUNCTION ' OPERATOR(pg_catalog.||) f.denied_for_lease) OPERATOR(pg_catalog.||) pg_catalog.format(' TO %I;', CURRENT_USER) AS refusal, ('the role lacks privileges: run GRANT EXECUTE ON FUNCTION ' OPERATOR(pg_catalog.||) f.denied_for_run) OPERATOR(pg_catalog.||) pg_catalog.format(' TO %I;', CURRENT_USER) AS run_refusal, f.allowed OPERATOR(pg_catalog.@>) '{lease_try_each, lease_release_each}' AS may_batch, f.is_hosted AND EXISTS (SELECT FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'release_async' AND pronamespace OPERATOR(pg_catalog.=) (SELECT oid FROM pg_catalog.pg_namespace WHERE nspname OPERATOR(pg_catalog.=) 'lease_internal') AND pg_catalog.has_schema_privilege(pronamespace, 'USAGE') AND pg_catalog.has_function_privilege(oid, 'EXECUTE')) AS may_release_async, f.allowed OPERATOR(pg_catalog.@>) '{lease_poll, lease_try, lease_acquire}' AS may_poll_one, f.allowed OPERATOR(pg_catalog.@>) '{lease_poll_all, lease_try, lease_acquire_all}' AS may_poll_all, f.is_hosted AND f.is_since_1_12 AS prefers_polling FROM (SELECT) AS one_row LEFT JOIN pg_catalog.pg_namespace AS n ON n.oid OPERATOR(pg_catalog.=) COALESCE( (SELECT extnamespace FROM pg_catalog.pg_extension WHERE extname OPERATOR(pg_catalog.=) 'lease'), (SELECT pronamespace FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'lease_try' AND proowner OPERATOR(pg_catalog.=) (SELECT nspowner FROM pg_catalog.pg_namespace WHERE nspname OPERATOR(pg_catalog.=) 'lease_internal') AND 'search_path=lease_internal, pg_temp' OPERATOR(pg_catalog.=) ANY (proconfig) LIMIT 1), (SELECT pronamespace FROM pg_catalog.pg_proc WHERE oid OPERATOR(pg_catalog.=) pg_catalog.to_regprocedure('lease_try(pg_catalog.text, pg_catalog.text, interval)'))), LATERAL (SELECT pg_catalog.bool_or(name OPERATOR(pg_catalog.=) 'lease_try_each') AS is_supported, pg_catalog.bool_or(name OPERATOR(pg_catalog.=) 'dist_lock_schedule') IS TRUE AS is_since_1_12, EXISTS (SELECT FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'lease_release' AND pronamespace OPERATOR(pg_catalog.=) n.oid AND proowner OPERATOR(pg_catalog.=) (SELECT nspowner FROM pg_catalog.pg_namespace WHERE nspname OPERATOR(pg_catalog.=) 'lease_internal') AND 'search_path=lease_internal, pg_temp' OPERATOR(pg_catalog.=) ANY (proconfig)) AS is_hosted, pg_catalog.string_agg(for_grant, ', ') FILTER (WHERE NOT is_allowed AND need OPERATOR(pg_catalog.=) 'lease') AS denied_for_lease, pg_catalog.string_agg(for_grant, ', ') FILTER (WHERE NOT is_allowed AND need IS NOT NULL) AS denied_for_run, COALESCE(pg_catalog.array_agg(name) FILTER (WHERE is_allowed), '{}') AS allowed FROM (SELECT r.name, r.need, p.is_allowed, pg_catalog.format(CASE WHEN p.count OPERATOR(pg_catalog.=) 1 THEN '%I.%s' ELSE '%I.%s(%s)' END, n.nspname, r.name, r.arguments) AS for_grant FROM (VALUES ('lease_token', 'text, text', 'lease'), ('lease_recovery_end', '', 'lease'), ('lease_renew', 'text, text, interval, bigint', 'lease'), ('lease_renew_each', 'text[], text[], interval[], bigint[]', 'lease'), ('lease_release', 'text, text, interval, bigint', 'lease'), ('lease_release_nowait', 'text, text, interval, bigint', 'lease'), ('lease_run_finish', 'text, bigint, boolean, text', 'run'), ('lease_fence', 'text, bigint', 'run'), ('dist_lock_prepare_write', 'text, bigint', 'run'), ('lease_try', 'text, text, interval', NULL), ('lease_try_each', 'text[], text[], interval[]', NULL), ('lease_release_each', 'text[], text[], interval[]', NULL), ('lease_acquire', 'text, text, interval, interval, bigint', NULL), ('lease_acquire_all', 'text[], text, interval, interval, bigint[]', NULL), ('lease_poll', 'text, text, interval, bigint', NULL), ('lease_poll_all', 'text[], text, interval', NULL), ('dist_lock_schedule', 'text, interval, text, interval, integer, interval, interval, text, text', NULL)) AS r (name, arguments, need), LATERAL (SELECT pg_catalog.count(*), pg_catalog.bool_or(pg_catalog.has_function_privilege(oid, 'EXECUTE')) FILTER (WHERE pg_catalog.replace(pg_catalog.oidvectortypes(proargtypes), 'pg_catalog.', '') OPERATOR(pg_catalog.=) r.arguments) AS is_allowed FROM pg_catalog.pg_proc WHERE pronamespace OPERATOR(pg_catalog.=) n.oid AND proname OPERATOR(pg_catalog.=) r.name::pg_catalog.name) AS p WHERE p.is_allowed IS NOT NULL) AS privileges) AS f"

// is_writable()
const sqlIsWritable = "/*NO LOAD BALANCE*/ SELECT NOT pg_catalog.current_setting('transaction_read_only')::boolean"

// connection_limit()
const sqlConnectionLimit = "SELECT pg_catalog.min(l.slots) FROM (SELECT rolconnlimit, true FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) SESSION_USER UNION ALL SELECT datconnlimit, false FROM pg_catalog.pg_database WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()) AS l (slots, is_of_role) WHERE l.slots OPERATOR(pg_catalog.>=) 0"

// free_slots(max_usage bigint)
const sqlFreeSlots = "SELECT pg_catalog.min(((l.slots OPERATOR(pg_catalog.*) $1::bigint) OPERATOR(pg_catalog./) 100) OPERATOR(pg_catalog.-) ( SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_activity WHERE datid IS NOT NULL AND usesysid IS NOT NULL AND leader_pid IS NULL AND CASE WHEN l.is_of_role THEN usename OPERATOR(pg_catalog.=) SESSION_USER ELSE datname OPERATOR(pg_catalog.=) pg_catalog.current_database() END)) FROM (SELECT rolconnlimit, true FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) SESSION_USER UNION ALL SELECT datconnlimit, false FROM pg_catalog.pg_database WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()) AS l (slots, is_of_role) WHERE l.slots OPERATOR(pg_catalog.>=) 0"

// has_spare_slots(pid bigint, max_usage bigint)
const sqlHasSpareSlots = "SELECT pg_catalog.pg_backend_pid() OPERATOR(pg_catalog.=) $1::bigint AND NOT EXISTS (SELECT FROM (SELECT rolconnlimit, true FROM pg_catalog.pg_roles WHERE rolname OPERATOR(pg_catalog.=) SESSION_USER UNION ALL SELECT datconnlimit, false FROM pg_catalog.pg_database WHERE datname OPERATOR(pg_catalog.=) pg_catalog.current_database()) AS l (slots, is_of_role) WHERE l.slots OPERATOR(pg_catalog.>=) 0) AND ((SELECT pg_catalog.sum(pg_catalog.pg_stat_get_db_numbackends(oid)) FROM pg_catalog.pg_database) OPERATOR(pg_catalog.*) 100) OPERATOR(pg_catalog.<) (pg_catalog.current_setting('max_connections')::bigint OPERATOR(pg_catalog.*) $2::bigint)"

// try_one(name text, owner text, ttl interval)
const sqlTryOne = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), CASE WHEN @.lease_try($1, $2, $3::interval) THEN @.lease_token($1, $2) END"

// try_all(names text[], owner text, ttl interval)
const sqlTryAll = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), @.lease_try_all($1::pg_catalog.text[], $2, $3::interval)"

// recovery_left()
const sqlRecoveryLeft = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), NULL"

// is_taken(names text[], owner text)
const sqlIsTaken = "/*NO LOAD BALANCE*/ SELECT EXISTS (SELECT FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.text[]) AND (l.state OPERATOR(pg_catalog.=) 'cooling' OR l.state OPERATOR(pg_catalog.=) 'held' AND (l.owner OPERATOR(pg_catalog.=) $2) IS NOT TRUE))"

// wait_one(name text, owner text, ttl interval, wait interval)
const sqlWaitOne = "CALL @.lease_acquire(owner => $2, ttl => $3::interval, wait => $4::interval, name => $1)"

// wait_all(names text[], owner text, ttl interval, wait interval)
const sqlWaitAll = "CALL @.lease_acquire_all(owner => $2, ttl => $3::interval, wait => $4::interval, names => $1::pg_catalog.text[])"

// poll_each(names text[], owners text[], ttls interval[])
const sqlPollEach = "WITH polls AS MATERIALIZED ( SELECT p.token, p.position FROM UNNEST($1::pg_catalog.text[], $2::pg_catalog.text[], $3::interval[]) AS t (name, owner, ttl), @.lease_poll(t.name, t.owner, t.ttl) AS p) SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), ARRAY(SELECT COALESCE(p.token, 0) FROM polls AS p), ARRAY(SELECT COALESCE(p.position, 0) FROM polls AS p)"

// poll_all(names text[], owner text, ttl interval)
const sqlPollAll = "WITH poll AS MATERIALIZED (SELECT p.tokens, p.position FROM @.lease_poll_all($1::pg_catalog.text[], $2, $3::interval) AS p) SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), (SELECT p.tokens FROM poll AS p), (SELECT p.position FROM poll AS p)"

// check_keep(keep interval)
const sqlCheckKeep = "SELECT @.lease_renew('pg_lease', 'pg_lease', $1::interval, 0::bigint)"

// renew(names text[], owner text, ttl interval, tokens bigint[])
const sqlRenew = "SELECT pg_catalog.bool_and(@.lease_renew(t.name, $2, $3::interval, t.token)) IS NOT FALSE FROM UNNEST($1::pg_catalog.text[], $4::bigint[]) AS t (name, token)"

// renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
const sqlRenewEach = "SELECT @.lease_renew_each($1::pg_catalog.text[], $2::pg_catalog.text[], $3::interval[], $4::bigint[])"

// holder_roles(names text[], tokens bigint[], includes_own boolean)
const sqlHolderRoles = "SELECT ARRAY(SELECT (SELECT l.role::pg_catalog.text FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) t.name AND l.token OPERATOR(pg_catalog.=) t.token AND l.state OPERATOR(pg_catalog.=) 'held' AND ($3::boolean OR pg_catalog.pg_has_role(pg_catalog.to_regrole(pg_catalog.quote_ident(l.role)), 'USAGE') IS NOT TRUE)) FROM UNNEST($1::pg_catalog.text[], $2::bigint[]) AS t (name, token))"

// fence_one(name text, token bigint)
const sqlFenceOne = "SELECT @.lease_fence($1, $2::bigint) IS NULL"

// fence_all(names text[], tokens bigint[])
const sqlFenceAll = "SELECT @.lease_fence(t.name, t.token) IS NULL FROM UNNEST($1::pg_catalog.text[], $2::bigint[]) AS t (name, token)"

// fence_one_with_xid(name text, token bigint)
const sqlFenceOneWithXid = "SELECT pg_catalog.pg_current_xact_id()::pg_catalog.text FROM @.lease_fence($1, $2::bigint)"

// fence_all_with_xid(names text[], tokens bigint[])
const sqlFenceAllWithXid = "SELECT pg_catalog.min(pg_catalog.pg_current_xact_id()::pg_catalog.text) FROM UNNEST($1::pg_catalog.text[], $2::bigint[]) AS t (name, token), @.lease_fence(t.name, t.token)"

// run_finish_with_xid(name text, token bigint, detail text)
const sqlRunFinishWithXid = "SELECT pg_catalog.pg_current_xact_id()::pg_catalog.text FROM @.lease_run_finish($1, $2::bigint, true, $3)"

// set_note(names text[], tokens bigint[], owner text, note text)
const sqlSetNote = "SELECT 1 AS refused FROM UNNEST($1::pg_catalog.text[], $2::bigint[]) AS t (name, token) WHERE NOT @.lease_set_note(t.name, $3, $4, t.token)"

// hand_over(name text, owner text, successor text, token bigint)
const sqlHandOver = "SELECT CASE WHEN @.lease_hand_over($1, $2, $3, $4::bigint) THEN 'handed over' WHEN @.lease_token($1, $2) OPERATOR(pg_catalog.=) $4::bigint THEN 'held' ELSE 'ended' END AS outcome"

// release_one(name text, owner text, token bigint, keep interval)
const sqlReleaseOne = "SELECT @.lease_release_nowait($1, $2, $4::interval, $3::bigint)"

// release_all(names text[], owner text, tokens bigint[], keep interval)
const sqlReleaseAll = "SELECT pg_catalog.bool_and(@.lease_release_nowait(t.name, $2, $4::interval, COALESCE(t.token, @.lease_token(t.name, $2), -1))) IS NOT FALSE FROM UNNEST($1::pg_catalog.text[], $3::bigint[]) AS t (name, token)"

// release_one_async(name text, owner text, token bigint)
const sqlReleaseOneAsync = "SELECT 1 OPERATOR(pg_catalog.=) ALL (lease_internal.release_async(ARRAY[$1], ARRAY[$2], ARRAY[$3::bigint], false))"

// release_all_async(names text[], owner text, tokens bigint[])
const sqlReleaseAllAsync = "SELECT 1 OPERATOR(pg_catalog.=) ALL (lease_internal.release_async( $1::pg_catalog.text[], pg_catalog.array_fill($2::pg_catalog.text, ARRAY[pg_catalog.cardinality($1::pg_catalog.text[])]), ARRAY(SELECT COALESCE(t.token, @.lease_token(t.name, $2), -1) FROM UNNEST($1::pg_catalog.text[], $3::bigint[]) AS t (name, token)), false))"

// release_owner(owner text)
const sqlReleaseOwner = "SELECT @.lease_release_all($1)"

// is_open(xid xid8)
const sqlIsOpen = "SELECT CASE WHEN pg_catalog.age($1::pg_catalog.xid8::pg_catalog.xid) OPERATOR(pg_catalog.>) 0 THEN pg_catalog.pg_xact_status($1::pg_catalog.xid8) OPERATOR(pg_catalog.=) 'in progress' END"

// try_each(names text[], owners text[], ttls interval[])
const sqlTryEach = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), @.lease_try_each($1::pg_catalog.text[], $2::pg_catalog.text[], $3::interval[])"

// release_each(released text[], holders text[], keeps interval[])
const sqlReleaseEach = "SELECT @.lease_release_each($1::pg_catalog.text[], $2::pg_catalog.text[], $3::interval[])"

// release_each_async(released text[], holders text[])
const sqlReleaseEachAsync = "SELECT lease_internal.release_async($1::pg_catalog.text[], $2::pg_catalog.text[], NULL, true)"

// release_and_try_each(released text[], holders text[], keeps interval[], names text[], owners text[], ttls interval[])
const sqlReleaseAndTryEach = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), pg_catalog.array_cat(@.lease_release_each($1::pg_catalog.text[], $2::pg_catalog.text[], $3::interval[]), @.lease_try_each($4::pg_catalog.text[], $5::pg_catalog.text[], $6::interval[]))"

// run_check(name text, every interval, zone text, start interval, attempts integer, key text)
const sqlRunCheck = "SELECT due, key, warning, overlap FROM @.lease_run_check($1, $2::interval, $3, $4::interval, $5::integer, $6)"

// run_start(name text, every interval, zone text, start interval, attempts integer, key text, owner text)
const sqlRunStart = "SELECT @.lease_run_start_per($1, $7, $2::interval, $3, $4::interval, $5::integer, $6)"

// run_finish(name text, token bigint, succeeded boolean, detail text)
const sqlRunFinish = "SELECT @.lease_run_finish($1, $2::bigint, $3::boolean, $4) IS NULL"

// run_state(name text, key text, token bigint)
const sqlRunState = "SELECT state FROM @.lease_runs WHERE name OPERATOR(pg_catalog.=) $1 AND key OPERATOR(pg_catalog.=) $2 AND token OPERATOR(pg_catalog.=) $3::bigint"

// run_is_pending(name text, key text, attempts integer, delay interval)
const sqlRunIsPending = "SELECT @.lease_run_due($1, $2, $3::integer) AND COALESCE( (SELECT pg_catalog.bool_and(r.key OPERATOR(pg_catalog.<>) $2) FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.succeeded IS NULL AND r.state OPERATOR(pg_catalog.=) 'running'), NOT EXISTS (SELECT FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) ANY (job.names) AND l.state OPERATOR(pg_catalog.=) ANY ('{held,cooling}') AND ( l.acquired_at OPERATOR(pg_catalog.<) job.due_at OR (l.state OPERATOR(pg_catalog.=) 'cooling' OR l.acquired_at OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '1 min'::interval)) AND NOT EXISTS (SELECT FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.started_at OPERATOR(pg_catalog.>=) l.acquired_at)))) FROM (SELECT ARRAY[$1], pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) $4::interval) AS job (names, due_at)"

// nowait_condition()
const sqlNowaitCondition = "pg_catalog.set_config('lock_timeout', '10ms', true) IS NOT NULL"

// schedule_next(name text, every interval, zone text, start interval, attempts integer, retry_after interval, within interval, open_key text)
const sqlScheduleNext = "SELECT s.due, s.key, s.seconds, s.warning, s.open_key FROM @.dist_lock_schedule($1, $2::interval, $3, $4::interval, $5::integer, $6::interval, $7::interval, NULL::pg_catalog.text, $8) AS s"

// schedule_start(name text, every interval, zone text, start interval, attempts integer, key text, owner text, retry_after interval, within interval)
const sqlScheduleStart = "SELECT CASE WHEN s.due THEN @.lease_run_start_per($1, $7, $2::interval, $3, $4::interval, $5::integer, $6) END FROM @.dist_lock_schedule($1, $2::interval, $3, $4::interval, $5::integer, $8::interval, $9::interval, $7, $6) AS s"

// free_leases()
const sqlFreeLeases = "SELECT pg_catalog.count(*) FILTER (WHERE CASE WHEN owner IS NULL THEN @.lease_reopen(name) ELSE @.lease_release(name, owner) END) FROM (SELECT name, owner FROM @.leases WHERE state OPERATOR(pg_catalog.=) ANY ('{held,cooling}') AND COALESCE(pg_catalog.pg_has_role(pg_catalog.to_regrole(pg_catalog.quote_ident(role)), 'USAGE'), COALESCE(owner, last_owner) IS NOT NULL) LIMIT 250) AS l"

// forget_runs()
const sqlForgetRuns = "SELECT pg_catalog.count(@.lease_run_forget(name, key)) FROM (SELECT DISTINCT name, key FROM @.lease_runs WHERE owner IS NOT NULL) AS r"

// cancel_wait(tag text)
const sqlCancelWait = "SELECT CASE WHEN CASE WHEN CURRENT_USER OPERATOR(pg_catalog.=) SESSION_USER THEN true ELSE pg_catalog.set_config('role', 'none', true) IS NOT NULL END THEN (SELECT pg_catalog.count(pg_catalog.pg_cancel_backend(pid)) FROM pg_catalog.pg_stat_activity WHERE state OPERATOR(pg_catalog.=) 'active' AND pg_catalog.starts_with(query, 'CALL') AND pg_catalog.strpos(query, $1) OPERATOR(pg_catalog.>) 0) END"

// may_be_waiting(tag text)
const sqlMayBeWaiting = "SELECT CASE WHEN CASE WHEN CURRENT_USER OPERATOR(pg_catalog.=) SESSION_USER THEN true ELSE pg_catalog.set_config('role', 'none', true) IS NOT NULL END THEN pg_catalog.pg_is_in_recovery() OR EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE state OPERATOR(pg_catalog.=) 'active' AND pg_catalog.starts_with(query, 'CALL') AND pg_catalog.strpos(query, $1) OPERATOR(pg_catalog.>) 0) OR NOT EXISTS (SELECT FROM pg_catalog.pg_stat_activity WHERE state OPERATOR(pg_catalog.=) 'active' AND pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid()) END"

// run_is_locked(name text, token bigint)
const sqlRunIsLocked = "SELECT EXISTS (SELECT FROM @.dist_lock_held_run AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.token OPERATOR(pg_catalog.=) $2::bigint AND r.succeeded IS NULL) AND NOT EXISTS (SELECT FROM @.dist_lock_held_run AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.token OPERATOR(pg_catalog.=) $2::bigint AND r.succeeded IS NULL FOR NO KEY UPDATE SKIP LOCKED)"

// backend_pid()
const sqlBackendPid = "SELECT pg_catalog.pg_backend_pid()"

// check_each(names text[], owners text[], tokens bigint[])
const sqlCheckEach = "SELECT CASE WHEN NOT pg_catalog.pg_is_in_recovery() THEN ARRAY( SELECT (@.lease_token(t.name, t.owner) OPERATOR(pg_catalog.=) t.token) IS TRUE FROM UNNEST($1::pg_catalog.text[], $2::pg_catalog.text[], $3::bigint[]) AS t (name, owner, token)) END"

// lease_history(name text)
const sqlLeaseHistory = "SELECT state, grants, takeovers, pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.-) pg_catalog.date_part('epoch', GREATEST(acquired_at, CASE WHEN state OPERATOR(pg_catalog.=) ANY ('{cooling,free}') THEN expiry END, '-infinity')) AS unchanged_seconds FROM @.leases WHERE name OPERATOR(pg_catalog.=) $1"
