-- The SQL that only leasectl sends. It has the syntax and the invariant of clients/statements.sql, and can include the
-- parts and statements of that file. After a change, run clients/generate-statements.pl, which writes db/sql.hpp.
--
-- leasectl reads the columns of a result by name, unless there is only one. Most checks of doctor keep their queries
-- next to their messages, because they run with only pg_catalog in search_path.


-- === A new connection ===

-- part: our_routines
FROM pg_proc AS f WHERE f.pronamespace = n.oid AND f.proname ~ '^(lease[a-z_]*|dist_lock_schedule)$'

-- name: describe_installation()
-- Returns no row if the database has no lease functions. `denied` lists the objects that the role may not use.
SELECT quote_ident(n.nspname) AS schema, pg_backend_pid() AS pid,
       EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') AS is_extension,
       (SELECT string_agg(f.proname, ' ') <our_routines>) AS functions,
       (SELECT string_agg(d.name, ' ') FROM (
            SELECT f.proname <our_routines> GROUP BY f.proname HAVING NOT bool_or(has_function_privilege(f.oid, 'EXECUTE'))
            UNION ALL
            SELECT v.relname FROM pg_class AS v WHERE v.relnamespace = n.oid AND v.relname = 'dist_lock_held_run'
               AND NOT (has_table_privilege(v.oid, 'SELECT') AND has_table_privilege(v.oid, 'UPDATE'))) AS d (name)) AS denied,
       EXTRACT(epoch FROM statement_timestamp()) AS opened_at
  FROM pg_namespace AS n WHERE n.oid = <installation>

-- name: client_port_column()
-- This column is optional, because a hardened server may have revoked the function.
inet_client_port() AS port

-- name: raw_encoding_column()
-- An SQL_ASCII database may contain bytes that the server would refuse to send as UTF-8. Other databases do not get this
-- column, because RDS Proxy pins a connection that has sent set_config.
set_config('client_encoding', 'SQL_ASCII', false) AS encoding


-- === Acquiring ===
-- An attempt returns `token` for one name, and `tokens` for several. Only a plain attempt also returns `recovery`.

-- name: try_one(name text, owner text, ttl interval)
SELECT a.recovery, a.token FROM (<try_one>) AS a (recovery, token)

-- name: try_all(names text[], owner text, ttl interval)
SELECT a.recovery, a.tokens FROM (<try_all>) AS a (recovery, tokens)

-- name: recovery_left()
-- Has the response of a refused attempt.
SELECT <recovery> AS recovery, NULL AS token, NULL AS tokens

-- name: wait_one(name text, owner text, ttl interval, wait interval, token bigint)
-- Unlike the libraries, a run can share its owner with other runs, and then passes the token -1.
CALL @.lease_acquire(:name, :owner, :ttl, :wait, :token)

-- name: poll_one(name text, owner text, ttl interval, token bigint)
SELECT p.token, p.position FROM @.lease_poll(:name, :owner, :ttl, :token) AS p

-- name: poll_all(names text[], owner text, ttl interval)
SELECT p.tokens, p.position FROM @.lease_poll_all(:names, :owner, :ttl) AS p

-- name: give_up_place(names text[], owner text, token bigint)
SELECT @.lease_release(l.name, :owner, NULL::interval, :token) FROM unnest(:names) AS l (name)

-- name: resume(name text, owner text, ttl interval, token bigint)
-- Has the response of an attempt, with the token if its tenure has survived a rollback.
SELECT CASE WHEN @.lease_renew(:name, :owner, :ttl, :token) THEN :token END AS token

-- name: is_unheld(name text, owner text)
SELECT @.lease_token(:name, :owner) IS NULL

-- name: check_note(name text, owner text, note text)
-- Lets the server validate --note before the wait. No tenure has the token 0.
SELECT @.lease_set_note(:name, :owner, :note, 0::bigint)

-- name: release(names text[], tokens bigint[], owner text, keep interval)
-- Returns whether all leases were held. Unlike the libraries, it waits for a fence.
SELECT bool_and(@.lease_release(t.name, :owner, :keep, t.token)) FROM <tenures>

-- name: may_be_running(marker text)
-- Returns false only if the server certainly does not run the statement with that marker. A standby does not list the
-- sessions of its primary. Settings can also hide statements, or cut off the marker, which is within the first 255 bytes.
-- This statement is longer, and notices both from its own entry.
SELECT CASE WHEN <as_session_user> THEN pg_is_in_recovery() OR EXISTS (
    SELECT FROM pg_stat_activity WHERE CASE WHEN pid = pg_backend_pid() THEN length(query) < 255
                                            ELSE state = 'active' AND strpos(query, :marker) > 0 END) END


-- === Runs ===

-- part: run_check_call
@.lease_run_check(:name, :every, :zone, :start, :attempts, :key)

-- name: check_key(name text, every interval, zone text, start interval, attempts integer, key text)
SELECT c.key, c.due, c.succeeded, c.warning, c.overlap FROM <run_check_call> AS c

-- name: check_key_and_times(name text, every interval, zone text, start interval, attempts integer, key text, within interval)
-- Adds what --within and --retry-after need. Its twin is dist_lock_schedule in sql/runs/schedule.sql, which must follow the
-- same rules. leasectl cannot call that function, because it also serves --once, and databases before version 1.12.
--
--   period_age      the seconds since the period began
--   attempt_age     the seconds since the end of the key's last failed attempt, or since the start of a lost one
--   unused_window   the times between which the key may start, unless it has an attempt
WITH c AS MATERIALIZED (SELECT k.* FROM <run_check_call> AS k)
SELECT c.key, c.due, c.succeeded, c.warning, c.overlap,
       EXTRACT(epoch FROM clock_timestamp() - c.period_start) AS period_age,
       EXTRACT(epoch FROM clock_timestamp() - a.last_at) AS attempt_age,
       CASE WHEN a.count = 0 AND :within IS NOT NULL THEN format('from %s to %s, and it is now %s (%s)',
           to_char(timezone(v.zone, c.period_start), v.pattern), to_char(timezone(v.zone, c.period_start + :within), v.pattern),
           to_char(timezone(v.zone, clock_timestamp()), v.pattern), v.zone) END AS unused_window
  FROM c, (VALUES (COALESCE(:zone, 'UTC'), 'YYYY-MM-DD HH24:MI:SS')) AS v (zone, pattern),
       LATERAL (SELECT count(*), max(COALESCE(r.finished_at, r.started_at)) FILTER (WHERE r.state <> 'running') AS last_at
                  FROM @.lease_runs AS r WHERE r.name = :name AND r.key = c.key) AS a

-- name: run_finish_nowait(name text, token bigint, succeeded boolean, detail text)
-- Behind a pooler, a request that waits for a lock ties up a server connection that renewals need. Only retries use this
-- variant, because RDS Proxy pins a connection that has sent set_config.
<run_finish> FROM set_config('lock_timeout', '20ms', true)


-- === A run that a recovery period delays ===
-- `due_at` is when the run was due, in seconds since 1970. The comments keep Pgpool from asking a standby.

-- name: awaits_turn(name text, key text, names text[], due_at float8)
/*NO LOAD BALANCE*/ SELECT <job_awaits_turn> FROM (SELECT :names, to_timestamp(:due_at)) AS job (names, due_at)

-- name: usage(name text, due_at numeric)
-- A release leaves its time in `expiry`, or else the end of its --keep. Every machine acquires the first lease of the job,
-- so the others do not matter, and other jobs may have used them.
/*NO LOAD BALANCE*/ SELECT EXTRACT(epoch FROM CASE WHEN is_unreleased THEN acquired_at ELSE expiry END) > :due_at AS is_used,
       is_unreleased, grants, takeovers, last_owner
  FROM @.leases, LATERAL (SELECT state = ANY ('{held,expired}')) AS s (is_unreleased)
 WHERE name = :name


-- === Explanations ===

-- name: describe_holder(name text)
SELECT l.state, CASE WHEN l.state = 'held' THEN l.owner ELSE l.last_owner END AS owner, l.role,
       to_char(l.acquired_at, 'YYYY-MM-DD HH24:MI:SSOF') AS acquired_at, to_char(l.expiry, 'YYYY-MM-DD HH24:MI:SSOF') AS expiry
  FROM @.leases AS l WHERE l.name = :name

-- name: find_name(name text)
SELECT FROM @.leases WHERE name = :name

-- name: recovery_end()
SELECT to_char(r.until, 'YYYY-MM-DD HH24:MI:SSOF') FROM @.lease_recovery_end() AS r (until) WHERE r.until IS NOT NULL

-- name: missing_grants(objects name[], schema text)
-- Returns each GRANT that the role needs to use these functions and views.
WITH n AS (SELECT oid, nspname FROM pg_namespace WHERE quote_ident(nspname) = :schema)
SELECT format('GRANT USAGE ON SCHEMA %I TO %I', n.nspname, CURRENT_USER) FROM n WHERE NOT has_schema_privilege(n.oid, 'USAGE')
UNION ALL
SELECT format('GRANT EXECUTE ON ROUTINE %I.%I TO %I', n.nspname, p.proname, CURRENT_USER)
  FROM n JOIN pg_proc AS p ON p.pronamespace = n.oid
 WHERE p.proname = ANY (:objects) AND NOT has_function_privilege(p.oid, 'EXECUTE')
UNION ALL
SELECT format('GRANT %s ON %I.%I TO %I', kind, n.nspname, v.relname, CURRENT_USER)
  FROM n JOIN pg_class AS v ON v.relnamespace = n.oid,
       unnest(CASE WHEN v.relname = 'dist_lock_new_run' THEN ARRAY['INSERT']
                   WHEN v.relname = 'dist_lock_held_run' THEN ARRAY['SELECT', 'UPDATE']
                   WHEN v.relname = 'dist_lock_own_run' THEN ARRAY['SELECT', 'DELETE'] ELSE ARRAY['SELECT'] END) AS kind
 WHERE v.relname = ANY (:objects) AND NOT has_table_privilege(v.oid, kind)

-- name: missing_admit(lacks_grants boolean)
SELECT format('CALL lease_internal.admit(%L)', CURRENT_USER) FROM pg_proc
 WHERE proname = 'admit' AND pronamespace = to_regnamespace('lease_internal')
   AND (:lacks_grants OR NOT has_schema_privilege(pronamespace, 'USAGE'))

-- name: limit_lock_wait(timeout text)
-- A shorter lock_timeout that the user has set stays in effect.
SELECT set_config('lock_timeout', :timeout::text, true)
  FROM CAST(current_setting('lock_timeout') AS interval) AS t (timeout) WHERE timeout = '0' OR timeout > :timeout::interval

-- name: blockers(schema text)
-- Describes the sessions that block a reader. Only an ACCESS EXCLUSIVE lock does, but it does so even while it is still
-- queued behind another lock. Every role can see these columns.
WITH session (pid, label) AS (
    SELECT pid, concat('process ', pid, (' (' || CASE WHEN application_name <> '' THEN concat_ws(', role ', application_name, usename)
                                                     ELSE 'role ' || usename::text END) || ')')
      FROM pg_stat_activity
    UNION ALL SELECT 0, 'a prepared transaction'
), blocker AS (
    SELECT DISTINCT ON (l.pid) COALESCE(l.pid, 0) AS holder, granted, relname
      FROM pg_locks AS l JOIN pg_database AS d ON d.oid = l.database JOIN pg_class AS c ON c.oid = l.relation
     WHERE locktype = 'relation' AND mode = 'AccessExclusiveLock' AND datname = current_database()
       AND (relnamespace = to_regnamespace('lease_internal')
            OR relnamespace = to_regnamespace(:schema) AND relname ~ '^(dist_lock.*|leases|lease_(runs|waiters|recovery))$')
     ORDER BY l.pid, granted, relname
)
SELECT CASE WHEN pid = 0 THEN format('%s has locked %I; find it in pg_prepared_xacts, and commit it or roll it back', label, relname)
            WHEN granted THEN format('%s has locked %I; let it finish, or run: SELECT pg_terminate_backend(%s)', label, relname, pid)
            ELSE format('%s is queued to lock %I%s; to cancel the queued statement, run: SELECT pg_cancel_backend(%s)', label, relname,
                        (SELECT ' behind ' || string_agg(s.label, ', ' ORDER BY s.pid) FROM session AS s
                          WHERE s.pid = ANY (ARRAY(SELECT unnest(pg_blocking_pids(holder))))), pid) END
  FROM blocker JOIN session ON pid = holder ORDER BY granted DESC, pid LIMIT 5


-- === ls, runs and waiters ===
-- The columns are in the order in which commands/list.cpp prints them. Times are in ISO 8601, and intervals in seconds.

-- part: select_leases
SELECT name, state, owner, COALESCE(owner, last_owner) AS latest_owner, token, role,
       to_json(acquired_at) #>> '{}' AS acquired_at, to_json(renewed_at) #>> '{}' AS renewed_at, to_json(expiry) #>> '{}' AS expiry,
       EXTRACT(epoch FROM remaining)::float8 AS remaining, session_pid, waiters, grants, takeovers,
       EXTRACT(epoch FROM min_margin)::float8 AS min_margin, last_owner, last_end,
       EXTRACT(epoch FROM clock_timestamp() - acquired_at)::float8 AS age, note
  FROM @.leases

-- name: all_leases()
<select_leases> ORDER BY name

-- name: leases_of_name(name text)
<select_leases> WHERE name = :name

-- part: select_waiters
SELECT name, kind, position, pid, to_json(since) #>> '{}' AS since, EXTRACT(epoch FROM clock_timestamp() - since)::float8 AS seconds
  FROM @.lease_waiters AS w

-- name: all_waiters()
<select_waiters> ORDER BY name, kind, position, w.since, pid

-- name: waiters_of_name(name text)
<select_waiters> WHERE name = :name ORDER BY kind, position, w.since, pid

-- part: select_runs
SELECT name, key, attempt, state, token, to_json(started_at) #>> '{}' AS started_at, to_json(finished_at) #>> '{}' AS finished_at,
       to_char(started_at, 'YYYY-MM-DD HH24:MI:SSOF') AS started,
       (EXTRACT(epoch FROM CASE WHEN state = 'running' THEN clock_timestamp() ELSE finished_at END)
        - EXTRACT(epoch FROM started_at))::float8 AS duration, owner, detail
  FROM @.lease_runs AS r

-- part: is_run_of_name
-- Only this form makes the planner use the index of names: see sql/runs/table.sql.
r.name = ANY (ARRAY[:name::text]) AND r.started_at > '-infinity'

-- part: newest_first
ORDER BY r.name DESC, r.started_at DESC, r.token DESC

-- name: all_runs()
<select_runs> ORDER BY r.started_at DESC, r.token DESC

-- name: runs_of_name(name text)
<select_runs> WHERE <is_run_of_name> <newest_first>


-- === watch ===

-- name: watch(name text, known bigint, wait interval)
CALL @.lease_watch(:name, :known, :wait, NULL::bigint)

-- name: describe_change(name text, token bigint)
-- The columns are in the order in which commands/watch.cpp prints them. There is an owner and a note only if the current
-- tenure has this token.
SELECT to_json(c.now) #>> '{}' AS time, :name::text AS name,
       CASE WHEN :token IS NOT NULL THEN 'held' WHEN l.state = 'held' OR l.state IS NULL THEN 'free' ELSE l.state END AS state,
       :token AS token, CASE WHEN l.token = :token THEN l.owner END AS owner, CASE WHEN l.token = :token THEN l.note END AS note
  FROM (SELECT clock_timestamp() AS now) AS c LEFT JOIN @.leases AS l ON l.name = :name


-- === Changes ===
-- Each of these returns the names of the leases or keys that it has changed.

-- name: break_lease(name text)
SELECT :name::text WHERE @.lease_break(:name)

-- name: reopen(name text)
SELECT :name::text WHERE @.lease_reopen(:name)

-- name: hand_over(name text, owner text, successor text)
SELECT :name::text WHERE @.lease_hand_over(:name, :owner, :successor)

-- name: release_owner(owner text)
SELECT unnest(@.lease_release_all(:owner))

-- name: forget(name text, key text)
-- Without a key, it takes the newest one.
SELECT key FROM (SELECT COALESCE(:key, (SELECT key FROM @.lease_runs AS r WHERE <is_run_of_name> <newest_first> LIMIT 1)) AS key
                 OFFSET 0) AS k
 WHERE CASE WHEN key IS NOT NULL THEN @.lease_run_forget(:name, key) END


-- === purge ===

-- name: purge_all(older_than interval, name text, keep_last boolean)
-- Both calls return the numbers of deleted `leases` and `runs`.
CALL @.lease_purge_all(:older_than, :name, :keep_last, NULL::bigint, NULL::bigint)

-- name: purge_prefix(older_than interval, prefix text, keep_last boolean)
CALL @.lease_purge_prefix(:older_than, :prefix, :keep_last, NULL::bigint, NULL::bigint)

-- name: old_success(older_than interval, name text)
-- Returns the key of the job's last success, if that run is old enough for a purge.
SELECT key FROM (SELECT key, started_at FROM @.lease_runs AS r WHERE <is_run_of_name> AND state = 'succeeded'
                  ORDER BY name DESC, started_at DESC LIMIT 1) AS s
 WHERE (started_at + :older_than) <= now()


-- === doctor ===

-- name: setting(name text)
SELECT current_setting(:name)

-- name: may_read(relation text)
SELECT has_table_privilege(:relation::text, 'SELECT')

-- name: is_standby()
SELECT pg_is_in_recovery()

-- name: extension_versions()
SELECT e.extversion AS installed, a.default_version AS available, current_database() AS database
  FROM (SELECT) AS one_row LEFT JOIN pg_extension AS e ON e.extname = 'lease'
                           LEFT JOIN pg_available_extensions AS a ON a.name = 'lease'

-- name: standbys()
-- Unlike a standby, a logical consumer is connected to a database. If it is the only one that confirms commits, they do not
-- wait for a standby.
SELECT count(*) FILTER (WHERE is_standby) AS standbys, count(*) FILTER (WHERE is_standby AND confirms) AS synchronous,
       COALESCE(bool_or(is_standby) FILTER (WHERE confirms), current_setting('synchronous_standby_names') <> '') AS waits_for_standby,
       pg_has_role('pg_read_all_stats', 'USAGE') AS sees_states
  FROM (SELECT a.datid IS NULL AND (r.state = 'backup') IS NOT TRUE AS is_standby, r.sync_state = ANY ('{sync,quorum}') AS confirms
          FROM pg_stat_replication AS r, pg_stat_get_activity(r.pid) AS a) AS client

-- The next statements have the columns that Examination::warn_each() needs.

-- part: a_week_ago
-- Warnings last for a week, which covers a weekend without reporting a one-off lease forever.
(clock_timestamp() - '7 days'::interval)

-- part: a_minute_ago
(clock_timestamp() - '1 minute'::interval)

-- part: margin_columns
name, format('only %s of a TTL of %s were left at a renewal: renew earlier, or use a longer TTL', min_margin, ttl) AS message,
count(*) OVER () AS total

-- part: with_low_margin
WHERE min_margin < (ttl / 3.0::float8) AND renewed_at > <a_week_ago> ORDER BY name LIMIT 20

-- name: low_margins_in_table()
SELECT <margin_columns> FROM @.dist_lock <with_low_margin>

-- name: low_margins_in_view()
-- The view does not show the TTL of released tenures.
SELECT <margin_columns> FROM (SELECT name, renewed_at, CASE WHEN isfinite(expiry) THEN expiry - renewed_at END AS ttl, min_margin
                                FROM @.leases WHERE state = 'held' OR state = 'expired') AS l <with_low_margin>

-- name: abandoned_leases()
SELECT name, format('expired at %s, and nobody has acquired it since: the holder died or stopped renewing, so check its job',
                    expiry) AS message, count(*) OVER () AS total
  FROM @.leases WHERE state = 'expired' AND expiry < <a_minute_ago> AND expiry > <a_week_ago> ORDER BY name LIMIT 20

-- part: prepared_gates
-- A prepared transaction has no process, like a waiter that polls. The tag of the extension's gate has the first 8 bytes of
-- the SHA-256 of the name. The hosted script has an advisory lock instead, whose name is unknown.
SELECT w.name, w.kind, l.virtualtransaction FROM @.lease_waiters AS w JOIN pg_locks AS l
    ON l.objsubid = 27649 AND l.pid IS NULL AND w.pid IS NULL AND w.kind <> 'acquire'
   AND (oidsend(l.classid) || oidsend(l.objid)) = substr(sha256(convert_to(w.name, getdatabaseencoding())), 1, 8)
UNION
SELECT NULL, CASE WHEN mode = 'ShareLock' THEN 'fence' ELSE 'busy' END, virtualtransaction FROM pg_locks
 WHERE pid IS NULL AND locktype = 'advisory' AND objsubid = 1 AND (classid::bigint >> 16) = 19525

-- name: long_fences()
-- A prepared transaction is found by the lock on its own transaction ID.
SELECT name, format('%s, open since %s, has %s the lease: until it ends, no other owner can acquire it, and releases and
                    breaks wait; %s', who, since, CASE WHEN kind = 'fence' THEN 'fenced' ELSE 'locked' END, remedy) AS message,
       count(*) OVER () AS total
  FROM (SELECT name, kind, since, format('a transaction of process %s', pid) AS who,
               format('if it hangs, run: SELECT pg_terminate_backend(%s)', pid) AS remedy
          FROM @.lease_waiters WHERE pid IS NOT NULL AND (kind = 'fence' OR kind = 'busy')
        UNION
        SELECT name, min(kind), p.prepared, format('the prepared transaction %L', p.gid),
               'finish it with COMMIT PREPARED or ROLLBACK PREPARED'
          FROM (<prepared_gates>) AS gate
               JOIN pg_locks AS xid ON xid.pid IS NULL AND xid.virtualtransaction = gate.virtualtransaction
               JOIN pg_prepared_xacts AS p ON p.transaction = xid.transactionid AND p.database = current_database()
         GROUP BY name, p.prepared, p.gid) AS f
 WHERE since < <a_minute_ago> ORDER BY since, who LIMIT 20


-- === doctor --conformance ===

-- name: clock_microseconds()
SELECT (date_part('epoch', clock_timestamp()) * 1000000.0::float8)::bigint

-- name: trial_try(name text, owner text, ttl interval)
SELECT @.lease_try(:name, :owner, :ttl)

-- name: trial_try_all(names text[], owner text)
-- Returns the number of leases that it has acquired, or NULL.
SELECT array_length(@.lease_try_all(:names, :owner, '1 min'::interval), 1)

-- name: trial_token(name text, owner text)
SELECT @.lease_token(:name, :owner)

-- name: trial_count_held(names text[], owner text)
SELECT count(@.lease_token(n, :owner)) FROM unnest(:names) AS n

-- name: trial_renew(name text, owner text, ttl interval)
SELECT @.lease_renew(:name, :owner, :ttl)

-- name: trial_fence(name text, token bigint)
SELECT @.lease_fence(:name, :token)

-- name: trial_release(name text, owner text)
SELECT @.lease_release(:name, :owner)

-- name: trial_break(name text)
SELECT @.lease_break(:name)

-- name: trial_release_held(names text[], owner text)
SELECT @.lease_release(n, :owner) FROM unnest(:names) AS n WHERE @.lease_token(n, :owner) IS NOT NULL

-- name: trial_release_all(names text[], owners text[])
SELECT @.lease_release(n, o) FROM unnest(:names) AS n CROSS JOIN unnest(:owners) AS o WHERE @.lease_token(n, o) IS NOT NULL

-- name: trial_delete(names text[])
DELETE FROM @.dist_lock WHERE name = ANY (:names)
