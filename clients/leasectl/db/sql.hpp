// Code generated from clients/leasectl/statements.sql. DO NOT EDIT.
#pragma once

// clang-format off
namespace leasectl::sql {

// describe_installation()
inline constexpr const char *describe_installation = "SELECT pg_catalog.quote_ident(n.nspname) AS schema, pg_catalog.pg_backend_pid() AS pid, EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname OPERATOR(pg_catalog.=) 'lease') AS is_extension, (SELECT pg_catalog.string_agg(f.proname, ' ') FROM pg_catalog.pg_proc AS f WHERE f.pronamespace OPERATOR(pg_catalog.=) n.oid AND f.proname OPERATOR(pg_catalog.~) '^(lease[a-z_]*|dist_lock_schedule)$') AS functions, (SELECT pg_catalog.string_agg(d.name, ' ') FROM ( SELECT f.proname FROM pg_catalog.pg_proc AS f WHERE f.pronamespace OPERATOR(pg_catalog.=) n.oid AND f.proname OPERATOR(pg_catalog.~) '^(lease[a-z_]*|dist_lock_schedule)$' GROUP BY f.proname HAVING NOT pg_catalog.bool_or(pg_catalog.has_function_privilege(f.oid, 'EXECUTE')) UNION ALL SELECT v.relname FROM pg_catalog.pg_class AS v WHERE v.relnamespace OPERATOR(pg_catalog.=) n.oid AND v.relname OPERATOR(pg_catalog.=) 'dist_lock_held_run' AND NOT (pg_catalog.has_table_privilege(v.oid, 'SELECT') AND pg_catalog.has_table_privilege(v.oid, 'UPDATE'))) AS d (name)) AS denied, EXTRACT(epoch FROM pg_catalog.statement_timestamp()) AS opened_at FROM pg_catalog.pg_namespace AS n WHERE n.oid OPERATOR(pg_catalog.=) COALESCE( (SELECT extnamespace FROM pg_catalog.pg_extension WHERE extname OPERATOR(pg_catalog.=) 'lease'), (SELECT pronamespace FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'lease_try' AND proowner OPERATOR(pg_catalog.=) (SELECT nspowner FROM pg_catalog.pg_namespace WHERE nspname OPERATOR(pg_catalog.=) 'lease_internal') AND 'search_path=lease_internal, pg_temp' OPERATOR(pg_catalog.=) ANY (proconfig) LIMIT 1), (SELECT pronamespace FROM pg_catalog.pg_proc WHERE oid OPERATOR(pg_catalog.=) pg_catalog.to_regprocedure('lease_try(pg_catalog.text, pg_catalog.text, interval)')))";

// client_port_column()
inline constexpr const char *client_port_column = "pg_catalog.inet_client_port() AS port";

// raw_encoding_column()
inline constexpr const char *raw_encoding_column = "pg_catalog.set_config('client_encoding', 'SQL_ASCII', false) AS encoding";

// try_one(name text, owner text, ttl interval)
inline constexpr const char *try_one = "SELECT a.recovery, a.token FROM (SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), CASE WHEN @.lease_try($1, $2, $3::interval) THEN @.lease_token($1, $2) END) AS a (recovery, token)";

// try_all(names text[], owner text, ttl interval)
inline constexpr const char *try_all = "SELECT a.recovery, a.tokens FROM (SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()), @.lease_try_all($1::pg_catalog.text[], $2, $3::interval)) AS a (recovery, tokens)";

// recovery_left()
inline constexpr const char *recovery_left = "SELECT pg_catalog.date_part('epoch', @.lease_recovery_end() OPERATOR(pg_catalog.-) pg_catalog.clock_timestamp()) AS recovery, NULL AS token, NULL AS tokens";

// wait_one(name text, owner text, ttl interval, wait interval, token bigint)
inline constexpr const char *wait_one = "CALL @.lease_acquire($1, $2, $3::interval, $4::interval, $5::bigint)";

// poll_one(name text, owner text, ttl interval, token bigint)
inline constexpr const char *poll_one = "SELECT p.token, p.position FROM @.lease_poll($1, $2, $3::interval, $4::bigint) AS p";

// poll_all(names text[], owner text, ttl interval)
inline constexpr const char *poll_all = "SELECT p.tokens, p.position FROM @.lease_poll_all($1::pg_catalog.text[], $2, $3::interval) AS p";

// give_up_place(names text[], owner text, token bigint)
inline constexpr const char *give_up_place = "SELECT @.lease_release(l.name, $2, NULL::interval, $3::bigint) FROM pg_catalog.unnest($1::pg_catalog.text[]) AS l (name)";

// resume(name text, owner text, ttl interval, token bigint)
inline constexpr const char *resume = "SELECT CASE WHEN @.lease_renew($1, $2, $3::interval, $4::bigint) THEN $4::bigint END AS token";

// is_unheld(name text, owner text)
inline constexpr const char *is_unheld = "SELECT @.lease_token($1, $2) IS NULL";

// check_note(name text, owner text, note text)
inline constexpr const char *check_note = "SELECT @.lease_set_note($1, $2, $3, 0::bigint)";

// release(names text[], tokens bigint[], owner text, keep interval)
inline constexpr const char *release = "SELECT pg_catalog.bool_and(@.lease_release(t.name, $3, $4::interval, t.token)) FROM UNNEST($1::pg_catalog.text[], $2::bigint[]) AS t (name, token)";

// may_be_running(marker text)
inline constexpr const char *may_be_running = "SELECT CASE WHEN CASE WHEN CURRENT_USER OPERATOR(pg_catalog.=) SESSION_USER THEN true ELSE pg_catalog.set_config('role', 'none', true) IS NOT NULL END THEN pg_catalog.pg_is_in_recovery() OR EXISTS ( SELECT FROM pg_catalog.pg_stat_activity WHERE CASE WHEN pid OPERATOR(pg_catalog.=) pg_catalog.pg_backend_pid() THEN pg_catalog.length(query) OPERATOR(pg_catalog.<) 255 ELSE state OPERATOR(pg_catalog.=) 'active' AND pg_catalog.strpos(query, $1) OPERATOR(pg_catalog.>) 0 END) END";

// check_key(name text, every interval, zone text, start interval, attempts integer, key text)
inline constexpr const char *check_key = "SELECT c.key, c.due, c.succeeded, c.warning, c.overlap FROM @.lease_run_check($1, $2::interval, $3, $4::interval, $5::integer, $6) AS c";

// check_key_and_times(name text, every interval, zone text, start interval, attempts integer, key text, within interval)
inline constexpr const char *check_key_and_times = "WITH c AS MATERIALIZED (SELECT k.* FROM @.lease_run_check($1, $2::interval, $3, $4::interval, $5::integer, $6) AS k) SELECT c.key, c.due, c.succeeded, c.warning, c.overlap, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) c.period_start) AS period_age, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) a.last_at) AS attempt_age, CASE WHEN a.count OPERATOR(pg_catalog.=) 0 AND $7::interval IS NOT NULL THEN pg_catalog.format('from %s to %s, and it is now %s (%s)', pg_catalog.to_char(pg_catalog.timezone(v.zone, c.period_start), v.pattern), pg_catalog.to_char(pg_catalog.timezone(v.zone, c.period_start OPERATOR(pg_catalog.+) $7::interval), v.pattern), pg_catalog.to_char(pg_catalog.timezone(v.zone, pg_catalog.clock_timestamp()), v.pattern), v.zone) END AS unused_window FROM c, (VALUES (COALESCE($3, 'UTC'), 'YYYY-MM-DD HH24:MI:SS')) AS v (zone, pattern), LATERAL (SELECT pg_catalog.count(*), pg_catalog.max(COALESCE(r.finished_at, r.started_at)) FILTER (WHERE r.state OPERATOR(pg_catalog.<>) 'running') AS last_at FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.key OPERATOR(pg_catalog.=) c.key) AS a";

// run_finish_nowait(name text, token bigint, succeeded boolean, detail text)
inline constexpr const char *run_finish_nowait = "SELECT @.lease_run_finish($1, $2::bigint, $3::boolean, $4) IS NULL FROM pg_catalog.set_config('lock_timeout', '20ms', true)";

// awaits_turn(name text, key text, names text[], due_at float8)
inline constexpr const char *awaits_turn = "/*NO LOAD BALANCE*/ SELECT COALESCE( (SELECT pg_catalog.bool_and(r.key OPERATOR(pg_catalog.<>) $2) FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.succeeded IS NULL AND r.state OPERATOR(pg_catalog.=) 'running'), NOT EXISTS (SELECT FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) ANY (job.names) AND l.state OPERATOR(pg_catalog.=) ANY ('{held,cooling}') AND ( l.acquired_at OPERATOR(pg_catalog.<) job.due_at OR (l.state OPERATOR(pg_catalog.=) 'cooling' OR l.acquired_at OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '1 min'::interval)) AND NOT EXISTS (SELECT FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) $1 AND r.started_at OPERATOR(pg_catalog.>=) l.acquired_at)))) FROM (SELECT $3::pg_catalog.text[], pg_catalog.to_timestamp($4::pg_catalog.float8)) AS job (names, due_at)";

// usage(name text, due_at numeric)
inline constexpr const char *usage = "/*NO LOAD BALANCE*/ SELECT EXTRACT(epoch FROM CASE WHEN is_unreleased THEN acquired_at ELSE expiry END) OPERATOR(pg_catalog.>) $2::pg_catalog.numeric AS is_used, is_unreleased, grants, takeovers, last_owner FROM @.leases, LATERAL (SELECT state OPERATOR(pg_catalog.=) ANY ('{held,expired}')) AS s (is_unreleased) WHERE name OPERATOR(pg_catalog.=) $1";

// describe_holder(name text)
inline constexpr const char *describe_holder = "SELECT l.state, CASE WHEN l.state OPERATOR(pg_catalog.=) 'held' THEN l.owner ELSE l.last_owner END AS owner, l.role, pg_catalog.to_char(l.acquired_at, 'YYYY-MM-DD HH24:MI:SSOF') AS acquired_at, pg_catalog.to_char(l.expiry, 'YYYY-MM-DD HH24:MI:SSOF') AS expiry FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) $1";

// find_name(name text)
inline constexpr const char *find_name = "SELECT FROM @.leases WHERE name OPERATOR(pg_catalog.=) $1";

// recovery_end()
inline constexpr const char *recovery_end = "SELECT pg_catalog.to_char(r.until, 'YYYY-MM-DD HH24:MI:SSOF') FROM @.lease_recovery_end() AS r (until) WHERE r.until IS NOT NULL";

// missing_grants(objects name[], schema text)
inline constexpr const char *missing_grants = "WITH n AS (SELECT oid, nspname FROM pg_catalog.pg_namespace WHERE pg_catalog.quote_ident(nspname) OPERATOR(pg_catalog.=) $2) SELECT pg_catalog.format('GRANT USAGE ON SCHEMA %I TO %I', n.nspname, CURRENT_USER) FROM n WHERE NOT pg_catalog.has_schema_privilege(n.oid, 'USAGE') UNION ALL SELECT pg_catalog.format('GRANT EXECUTE ON ROUTINE %I.%I TO %I', n.nspname, p.proname, CURRENT_USER) FROM n JOIN pg_catalog.pg_proc AS p ON p.pronamespace OPERATOR(pg_catalog.=) n.oid WHERE p.proname OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.name[]) AND NOT pg_catalog.has_function_privilege(p.oid, 'EXECUTE') UNION ALL SELECT pg_catalog.format('GRANT %s ON %I.%I TO %I', kind, n.nspname, v.relname, CURRENT_USER) FROM n JOIN pg_catalog.pg_class AS v ON v.relnamespace OPERATOR(pg_catalog.=) n.oid, pg_catalog.unnest(CASE WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_new_run' THEN ARRAY['INSERT'] WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_held_run' THEN ARRAY['SELECT', 'UPDATE'] WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_own_run' THEN ARRAY['SELECT', 'DELETE'] ELSE ARRAY['SELECT'] END) AS kind WHERE v.relname OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.name[]) AND NOT pg_catalog.has_table_privilege(v.oid, kind)";

// missing_admit(lacks_grants boolean)
inline constexpr const char *missing_admit = "SELECT pg_catalog.format('CALL lease_internal.admit(%L)', CURRENT_USER) FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'admit' AND pronamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace('lease_internal') AND ($1::boolean OR NOT pg_catalog.has_schema_privilege(pronamespace, 'USAGE'))";

// limit_lock_wait(timeout text)
inline constexpr const char *limit_lock_wait = "SELECT pg_catalog.set_config('lock_timeout', $1::pg_catalog.text, true) FROM CAST(pg_catalog.current_setting('lock_timeout') AS interval) AS t (timeout) WHERE timeout OPERATOR(pg_catalog.=) '0' OR timeout OPERATOR(pg_catalog.>) $1::interval";

// blockers(schema text)
inline constexpr const char *blockers = "WITH session (pid, label) AS ( SELECT pid, pg_catalog.concat('process ', pid, (' (' OPERATOR(pg_catalog.||) CASE WHEN application_name OPERATOR(pg_catalog.<>) '' THEN pg_catalog.concat_ws(', role ', application_name, usename) ELSE 'role ' OPERATOR(pg_catalog.||) usename::pg_catalog.text END) OPERATOR(pg_catalog.||) ')') FROM pg_catalog.pg_stat_activity UNION ALL SELECT 0, 'a prepared transaction' ), blocker AS ( SELECT DISTINCT ON (l.pid) COALESCE(l.pid, 0) AS holder, granted, relname FROM pg_catalog.pg_locks AS l JOIN pg_catalog.pg_database AS d ON d.oid OPERATOR(pg_catalog.=) l.database JOIN pg_catalog.pg_class AS c ON c.oid OPERATOR(pg_catalog.=) l.relation WHERE locktype OPERATOR(pg_catalog.=) 'relation' AND mode OPERATOR(pg_catalog.=) 'AccessExclusiveLock' AND datname OPERATOR(pg_catalog.=) pg_catalog.current_database() AND (relnamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace('lease_internal') OR relnamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace($1) AND relname OPERATOR(pg_catalog.~) '^(dist_lock.*|leases|lease_(runs|waiters|recovery))$') ORDER BY l.pid, granted, relname ) SELECT CASE WHEN pid OPERATOR(pg_catalog.=) 0 THEN pg_catalog.format('%s has locked %I; find it in pg_prepared_xacts, and commit it or roll it back', label, relname) WHEN granted THEN pg_catalog.format('%s has locked %I; let it finish, or run: SELECT pg_terminate_backend(%s)', label, relname, pid) ELSE pg_catalog.format('%s is queued to lock %I%s; to cancel the queued statement, run: SELECT pg_cancel_backend(%s)', label, relname, (SELECT ' behind ' OPERATOR(pg_catalog.||) pg_catalog.string_agg(s.label, ', ' ORDER BY s.pid) FROM session AS s WHERE s.pid OPERATOR(pg_catalog.=) ANY (ARRAY(SELECT pg_catalog.unnest(pg_catalog.pg_blocking_pids(holder))))), pid) END FROM blocker JOIN session ON pid OPERATOR(pg_catalog.=) holder ORDER BY granted DESC, pid LIMIT 5";

// all_leases()
inline constexpr const char *all_leases = "SELECT name, state, owner, COALESCE(owner, last_owner) AS latest_owner, token, role, pg_catalog.to_json(acquired_at) OPERATOR(pg_catalog.#>>) '{}' AS acquired_at, pg_catalog.to_json(renewed_at) OPERATOR(pg_catalog.#>>) '{}' AS renewed_at, pg_catalog.to_json(expiry) OPERATOR(pg_catalog.#>>) '{}' AS expiry, EXTRACT(epoch FROM remaining)::pg_catalog.float8 AS remaining, session_pid, waiters, grants, takeovers, EXTRACT(epoch FROM min_margin)::pg_catalog.float8 AS min_margin, last_owner, last_end, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) acquired_at)::pg_catalog.float8 AS age, note FROM @.leases ORDER BY name";

// leases_of_name(name text)
inline constexpr const char *leases_of_name = "SELECT name, state, owner, COALESCE(owner, last_owner) AS latest_owner, token, role, pg_catalog.to_json(acquired_at) OPERATOR(pg_catalog.#>>) '{}' AS acquired_at, pg_catalog.to_json(renewed_at) OPERATOR(pg_catalog.#>>) '{}' AS renewed_at, pg_catalog.to_json(expiry) OPERATOR(pg_catalog.#>>) '{}' AS expiry, EXTRACT(epoch FROM remaining)::pg_catalog.float8 AS remaining, session_pid, waiters, grants, takeovers, EXTRACT(epoch FROM min_margin)::pg_catalog.float8 AS min_margin, last_owner, last_end, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) acquired_at)::pg_catalog.float8 AS age, note FROM @.leases WHERE name OPERATOR(pg_catalog.=) $1";

// all_waiters()
inline constexpr const char *all_waiters = "SELECT name, kind, position, pid, pg_catalog.to_json(since) OPERATOR(pg_catalog.#>>) '{}' AS since, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) since)::pg_catalog.float8 AS seconds FROM @.lease_waiters AS w ORDER BY name, kind, position, w.since, pid";

// waiters_of_name(name text)
inline constexpr const char *waiters_of_name = "SELECT name, kind, position, pid, pg_catalog.to_json(since) OPERATOR(pg_catalog.#>>) '{}' AS since, EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) since)::pg_catalog.float8 AS seconds FROM @.lease_waiters AS w WHERE name OPERATOR(pg_catalog.=) $1 ORDER BY kind, position, w.since, pid";

// all_runs()
inline constexpr const char *all_runs = "SELECT name, key, attempt, state, token, pg_catalog.to_json(started_at) OPERATOR(pg_catalog.#>>) '{}' AS started_at, pg_catalog.to_json(finished_at) OPERATOR(pg_catalog.#>>) '{}' AS finished_at, pg_catalog.to_char(started_at, 'YYYY-MM-DD HH24:MI:SSOF') AS started, (EXTRACT(epoch FROM CASE WHEN state OPERATOR(pg_catalog.=) 'running' THEN pg_catalog.clock_timestamp() ELSE finished_at END) OPERATOR(pg_catalog.-) EXTRACT(epoch FROM started_at))::pg_catalog.float8 AS duration, owner, detail FROM @.lease_runs AS r ORDER BY r.started_at DESC, r.token DESC";

// runs_of_name(name text)
inline constexpr const char *runs_of_name = "SELECT name, key, attempt, state, token, pg_catalog.to_json(started_at) OPERATOR(pg_catalog.#>>) '{}' AS started_at, pg_catalog.to_json(finished_at) OPERATOR(pg_catalog.#>>) '{}' AS finished_at, pg_catalog.to_char(started_at, 'YYYY-MM-DD HH24:MI:SSOF') AS started, (EXTRACT(epoch FROM CASE WHEN state OPERATOR(pg_catalog.=) 'running' THEN pg_catalog.clock_timestamp() ELSE finished_at END) OPERATOR(pg_catalog.-) EXTRACT(epoch FROM started_at))::pg_catalog.float8 AS duration, owner, detail FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) ANY (ARRAY[$1::pg_catalog.text]) AND r.started_at OPERATOR(pg_catalog.>) '-infinity' ORDER BY r.name DESC, r.started_at DESC, r.token DESC";

// watch(name text, known bigint, wait interval)
inline constexpr const char *watch = "CALL @.lease_watch($1, $2::bigint, $3::interval, NULL::bigint)";

// describe_change(name text, token bigint)
inline constexpr const char *describe_change = "SELECT pg_catalog.to_json(c.now) OPERATOR(pg_catalog.#>>) '{}' AS time, $1::pg_catalog.text AS name, CASE WHEN $2::bigint IS NOT NULL THEN 'held' WHEN l.state OPERATOR(pg_catalog.=) 'held' OR l.state IS NULL THEN 'free' ELSE l.state END AS state, $2::bigint AS token, CASE WHEN l.token OPERATOR(pg_catalog.=) $2::bigint THEN l.owner END AS owner, CASE WHEN l.token OPERATOR(pg_catalog.=) $2::bigint THEN l.note END AS note FROM (SELECT pg_catalog.clock_timestamp() AS now) AS c LEFT JOIN @.leases AS l ON l.name OPERATOR(pg_catalog.=) $1";

// break_lease(name text)
inline constexpr const char *break_lease = "SELECT $1::pg_catalog.text WHERE @.lease_break($1)";

// reopen(name text)
inline constexpr const char *reopen = "SELECT $1::pg_catalog.text WHERE @.lease_reopen($1)";

// hand_over(name text, owner text, successor text)
inline constexpr const char *hand_over = "SELECT $1::pg_catalog.text WHERE @.lease_hand_over($1, $2, $3)";

// release_owner(owner text)
inline constexpr const char *release_owner = "SELECT pg_catalog.unnest(@.lease_release_all($1))";

// forget(name text, key text)
inline constexpr const char *forget = "SELECT key FROM (SELECT COALESCE($2, (SELECT key FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) ANY (ARRAY[$1::pg_catalog.text]) AND r.started_at OPERATOR(pg_catalog.>) '-infinity' ORDER BY r.name DESC, r.started_at DESC, r.token DESC LIMIT 1)) AS key OFFSET 0) AS k WHERE CASE WHEN key IS NOT NULL THEN @.lease_run_forget($1, key) END";

// purge_all(older_than interval, name text, keep_last boolean)
inline constexpr const char *purge_all = "CALL @.lease_purge_all($1::interval, $2, $3::boolean, NULL::bigint, NULL::bigint)";

// purge_prefix(older_than interval, prefix text, keep_last boolean)
inline constexpr const char *purge_prefix = "CALL @.lease_purge_prefix($1::interval, $2, $3::boolean, NULL::bigint, NULL::bigint)";

// old_success(older_than interval, name text)
inline constexpr const char *old_success = "SELECT key FROM (SELECT key, started_at FROM @.lease_runs AS r WHERE r.name OPERATOR(pg_catalog.=) ANY (ARRAY[$2::pg_catalog.text]) AND r.started_at OPERATOR(pg_catalog.>) '-infinity' AND state OPERATOR(pg_catalog.=) 'succeeded' ORDER BY name DESC, started_at DESC LIMIT 1) AS s WHERE (started_at OPERATOR(pg_catalog.+) $1::interval) OPERATOR(pg_catalog.<=) pg_catalog.now()";

// setting(name text)
inline constexpr const char *setting = "SELECT pg_catalog.current_setting($1)";

// may_read(relation text)
inline constexpr const char *may_read = "SELECT pg_catalog.has_table_privilege($1::pg_catalog.text, 'SELECT')";

// is_standby()
inline constexpr const char *is_standby = "SELECT pg_catalog.pg_is_in_recovery()";

// extension_versions()
inline constexpr const char *extension_versions = "SELECT e.extversion AS installed, a.default_version AS available, pg_catalog.current_database() AS database FROM (SELECT) AS one_row LEFT JOIN pg_catalog.pg_extension AS e ON e.extname OPERATOR(pg_catalog.=) 'lease' LEFT JOIN pg_catalog.pg_available_extensions AS a ON a.name OPERATOR(pg_catalog.=) 'lease'";

// standbys()
inline constexpr const char *standbys = "SELECT pg_catalog.count(*) FILTER (WHERE is_standby) AS standbys, pg_catalog.count(*) FILTER (WHERE is_standby AND confirms) AS synchronous, COALESCE(pg_catalog.bool_or(is_standby) FILTER (WHERE confirms), pg_catalog.current_setting('synchronous_standby_names') OPERATOR(pg_catalog.<>) '') AS waits_for_standby, pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE') AS sees_states FROM (SELECT a.datid IS NULL AND (r.state OPERATOR(pg_catalog.=) 'backup') IS NOT TRUE AS is_standby, r.sync_state OPERATOR(pg_catalog.=) ANY ('{sync,quorum}') AS confirms FROM pg_catalog.pg_stat_replication AS r, pg_catalog.pg_stat_get_activity(r.pid) AS a) AS client";

// low_margins_in_table()
inline constexpr const char *low_margins_in_table = "SELECT name, pg_catalog.format('only %s of a TTL of %s were left at a renewal: renew earlier, or use a longer TTL', min_margin, ttl) AS message, pg_catalog.count(*) OVER () AS total FROM @.dist_lock WHERE min_margin OPERATOR(pg_catalog.<) (ttl OPERATOR(pg_catalog./) 3.0::pg_catalog.float8) AND renewed_at OPERATOR(pg_catalog.>) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '7 days'::interval) ORDER BY name LIMIT 20";

// low_margins_in_view()
inline constexpr const char *low_margins_in_view = "SELECT name, pg_catalog.format('only %s of a TTL of %s were left at a renewal: renew earlier, or use a longer TTL', min_margin, ttl) AS message, pg_catalog.count(*) OVER () AS total FROM (SELECT name, renewed_at, CASE WHEN pg_catalog.isfinite(expiry) THEN expiry OPERATOR(pg_catalog.-) renewed_at END AS ttl, min_margin FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'held' OR state OPERATOR(pg_catalog.=) 'expired') AS l WHERE min_margin OPERATOR(pg_catalog.<) (ttl OPERATOR(pg_catalog./) 3.0::pg_catalog.float8) AND renewed_at OPERATOR(pg_catalog.>) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '7 days'::interval) ORDER BY name LIMIT 20";

// abandoned_leases()
inline constexpr const char *abandoned_leases = "SELECT name, pg_catalog.format('expired at %s, and nobody has acquired it since: the holder died or stopped renewing, so check its job', expiry) AS message, pg_catalog.count(*) OVER () AS total FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'expired' AND expiry OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '1 minute'::interval) AND expiry OPERATOR(pg_catalog.>) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '7 days'::interval) ORDER BY name LIMIT 20";

// long_fences()
inline constexpr const char *long_fences = "SELECT name, pg_catalog.format('%s, open since %s, has %s the lease: until it ends, no other owner can acquire it, and releases and breaks wait; %s', who, since, CASE WHEN kind OPERATOR(pg_catalog.=) 'fence' THEN 'fenced' ELSE 'locked' END, remedy) AS message, pg_catalog.count(*) OVER () AS total FROM (SELECT name, kind, since, pg_catalog.format('a transaction of process %s', pid) AS who, pg_catalog.format('if it hangs, run: SELECT pg_terminate_backend(%s)', pid) AS remedy FROM @.lease_waiters WHERE pid IS NOT NULL AND (kind OPERATOR(pg_catalog.=) 'fence' OR kind OPERATOR(pg_catalog.=) 'busy') UNION SELECT name, pg_catalog.min(kind), p.prepared, pg_catalog.format('the prepared transaction %L', p.gid), 'finish it with COMMIT PREPARED or ROLLBACK PREPARED' FROM (SELECT w.name, w.kind, l.virtualtransaction FROM @.lease_waiters AS w JOIN pg_catalog.pg_locks AS l ON l.objsubid OPERATOR(pg_catalog.=) 27649 AND l.pid IS NULL AND w.pid IS NULL AND w.kind OPERATOR(pg_catalog.<>) 'acquire' AND (pg_catalog.oidsend(l.classid) OPERATOR(pg_catalog.||) pg_catalog.oidsend(l.objid)) OPERATOR(pg_catalog.=) pg_catalog.substr(pg_catalog.sha256(pg_catalog.convert_to(w.name, pg_catalog.getdatabaseencoding())), 1, 8) UNION SELECT NULL, CASE WHEN mode OPERATOR(pg_catalog.=) 'ShareLock' THEN 'fence' ELSE 'busy' END, virtualtransaction FROM pg_catalog.pg_locks WHERE pid IS NULL AND locktype OPERATOR(pg_catalog.=) 'advisory' AND objsubid OPERATOR(pg_catalog.=) 1 AND (classid::bigint OPERATOR(pg_catalog.>>) 16) OPERATOR(pg_catalog.=) 19525) AS gate JOIN pg_catalog.pg_locks AS xid ON xid.pid IS NULL AND xid.virtualtransaction OPERATOR(pg_catalog.=) gate.virtualtransaction JOIN pg_catalog.pg_prepared_xacts AS p ON p.transaction OPERATOR(pg_catalog.=) xid.transactionid AND p.database OPERATOR(pg_catalog.=) pg_catalog.current_database() GROUP BY name, p.prepared, p.gid) AS f WHERE since OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) '1 minute'::interval) ORDER BY since, who LIMIT 20";

// clock_microseconds()
inline constexpr const char *clock_microseconds = "SELECT (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp()) OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::bigint";

// trial_try(name text, owner text, ttl interval)
inline constexpr const char *trial_try = "SELECT @.lease_try($1, $2, $3::interval)";

// trial_try_all(names text[], owner text)
inline constexpr const char *trial_try_all = "SELECT pg_catalog.array_length(@.lease_try_all($1::pg_catalog.text[], $2, '1 min'::interval), 1)";

// trial_token(name text, owner text)
inline constexpr const char *trial_token = "SELECT @.lease_token($1, $2)";

// trial_count_held(names text[], owner text)
inline constexpr const char *trial_count_held = "SELECT pg_catalog.count(@.lease_token(n, $2)) FROM pg_catalog.unnest($1::pg_catalog.text[]) AS n";

// trial_renew(name text, owner text, ttl interval)
inline constexpr const char *trial_renew = "SELECT @.lease_renew($1, $2, $3::interval)";

// trial_fence(name text, token bigint)
inline constexpr const char *trial_fence = "SELECT @.lease_fence($1, $2::bigint)";

// trial_release(name text, owner text)
inline constexpr const char *trial_release = "SELECT @.lease_release($1, $2)";

// trial_break(name text)
inline constexpr const char *trial_break = "SELECT @.lease_break($1)";

// trial_release_held(names text[], owner text)
inline constexpr const char *trial_release_held = "SELECT @.lease_release(n, $2) FROM pg_catalog.unnest($1::pg_catalog.text[]) AS n WHERE @.lease_token(n, $2) IS NOT NULL";

// trial_release_all(names text[], owners text[])
inline constexpr const char *trial_release_all = "SELECT @.lease_release(n, o) FROM pg_catalog.unnest($1::pg_catalog.text[]) AS n CROSS JOIN pg_catalog.unnest($2::pg_catalog.text[]) AS o WHERE @.lease_token(n, o) IS NOT NULL";

// trial_delete(names text[])
inline constexpr const char *trial_delete = "DELETE FROM @.dist_lock WHERE name OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.text[])";

}
// clang-format on
