-- The SQL that the client libraries send. After a change, run clients/generate-statements.pl, which copies it into each
-- library, and then clients/cpp/generate. doc/internals/libraries.md explains when a library sends what. leasectl uses some
-- of these statements from the copy for C++, and includes others in leasectl/statements.sql.
--
--   name: try_one(..)   begins a statement, and lists its parameters with their types. The SQL refers to them as :owner.
--   part: limits        begins a piece of SQL, which later statements include as <limits>.
--   @.                  stands for the schema of the lease functions, which inspect_connection returns.
--
-- Invariant: no statement depends on search_path, or leaves a setting behind. The generator adds pg_catalog to functions,
-- catalogs, types and operators, and casts the parameters, so that an application's overload is never chosen. For that,
-- write keywords in upper case and spaces around operators. Qualified operators all have the same precedence, so the
-- generator refuses two of them without parentheses. test/server/basic/080_statements.pl checks the result.
--
-- Everything here, except schedules, must also work with version 1.3 of the extension and of the hosted script.


-- === A new connection ===

-- part: is_of_hosted_script
-- Tests a row of pg_proc. The owner matters, because anybody could have created a schema named lease_internal.
proowner = (SELECT nspowner FROM pg_namespace WHERE nspname = 'lease_internal')
AND 'search_path=lease_internal, pg_temp' = ANY (proconfig)

-- part: installation
-- Finds the schema of the extension, then that of the hosted script, and then looks in search_path.
COALESCE(
    (SELECT extnamespace FROM pg_extension WHERE extname = 'lease'),
    (SELECT pronamespace FROM pg_proc WHERE proname = 'lease_try' AND <is_of_hosted_script> LIMIT 1),
    (SELECT pronamespace FROM pg_proc WHERE oid = to_regprocedure('lease_try(pg_catalog.text, pg_catalog.text, interval)')))

-- part: routines
-- Without a routine that every `lease` or every `run` needs, a job could start, and then fail to renew, release or record.
-- A role that lacks any other routine fails before its job, or the library does without it.
VALUES ('lease_token', 'text, text', 'lease'),
       ('lease_recovery_end', '', 'lease'),
       ('lease_renew', 'text, text, interval, bigint', 'lease'),
       ('lease_renew_each', 'text[], text[], interval[], bigint[]', 'lease'),
       ('lease_release', 'text, text, interval, bigint', 'lease'),
       ('lease_release_nowait', 'text, text, interval, bigint', 'lease'),
       ('lease_run_finish', 'text, bigint, boolean, text', 'run'),
       ('lease_fence', 'text, bigint', 'run'),
       ('dist_lock_prepare_write', 'text, bigint', 'run'),
       ('lease_try', 'text, text, interval', NULL),
       ('lease_try_each', 'text[], text[], interval[]', NULL),
       ('lease_release_each', 'text[], text[], interval[]', NULL),
       ('lease_acquire', 'text, text, interval, interval, bigint', NULL),
       ('lease_acquire_all', 'text[], text, interval, interval, bigint[]', NULL),
       ('lease_poll', 'text, text, interval, bigint', NULL),
       ('lease_poll_all', 'text[], text, interval', NULL),
       ('dist_lock_schedule', 'text, interval, text, interval, integer, interval, interval, text, text', NULL)

-- part: privileges
-- Has a row for each of those routines that exists in schema n. GRANT needs the arguments only if a name is overloaded.
SELECT r.name, r.need, p.is_allowed,
       format(CASE WHEN p.count = 1 THEN '%I.%s' ELSE '%I.%s(%s)' END, n.nspname, r.name, r.arguments) AS for_grant
  FROM (<routines>) AS r (name, arguments, need),
       LATERAL (SELECT count(*), bool_or(has_function_privilege(oid, 'EXECUTE'))
                           FILTER (WHERE replace(oidvectortypes(proargtypes), 'pg_catalog.', '') = r.arguments) AS is_allowed
                  FROM pg_proc WHERE pronamespace = n.oid AND proname = r.name::name) AS p
 WHERE p.is_allowed IS NOT NULL

-- part: is_hosted
-- Tests schema n, because a hosted script can be installed next to the extension.
EXISTS (SELECT FROM pg_proc WHERE proname = 'lease_release' AND pronamespace = n.oid AND <is_of_hosted_script>)

-- part: may_release_async
EXISTS (SELECT FROM pg_proc WHERE proname = 'release_async'
           AND pronamespace = (SELECT oid FROM pg_namespace WHERE nspname = 'lease_internal')
           AND has_schema_privilege(pronamespace, 'USAGE') AND has_function_privilege(oid, 'EXECUTE'))

-- part: lacks
'the role lacks privileges: run GRANT EXECUTE ON FUNCTION '

-- name: inspect_connection()
-- Returns one row. If it has a `problem`, the connection fails with that message and SQLSTATE 42704. A `refusal` fails
-- each acquisition with 42501, and a `run_refusal` only that of a run. Nothing else is refused, so that a running job
-- keeps its lease for as long as its renewals work.
--
-- With `prefers_polling`, waiters poll as they do behind a pooler, because the hosted script would grant the lease to a
-- blocked waiter whose client has vanished. Before version 1.12, it could refuse a polling list for no reason.
SELECT CASE WHEN n.oid IS NULL THEN 'lease is not installed in this database:
                run CREATE EXTENSION lease, or lease-hosted-plain.sql on managed PostgreSQL'
            WHEN f.is_supported IS NOT TRUE THEN 'the database needs lease 1.3 or later:
                run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql' END AS problem,
       quote_ident(n.nspname) AS schema, current_database() AS database, CURRENT_USER AS role, pg_backend_pid() AS pid,
       (<lacks> || f.denied_for_lease) || format(' TO %I;', CURRENT_USER) AS refusal,
       (<lacks> || f.denied_for_run) || format(' TO %I;', CURRENT_USER) AS run_refusal,
       f.allowed @> '{lease_try_each, lease_release_each}' AS may_batch,
       f.is_hosted AND <may_release_async> AS may_release_async,
       f.allowed @> '{lease_poll, lease_try, lease_acquire}' AS may_poll_one,
       f.allowed @> '{lease_poll_all, lease_try, lease_acquire_all}' AS may_poll_all,
       f.is_hosted AND f.is_since_1_12 AS prefers_polling
  FROM (SELECT) AS one_row LEFT JOIN pg_namespace AS n ON n.oid = <installation>,
       LATERAL (SELECT bool_or(name = 'lease_try_each') AS is_supported,
                       bool_or(name = 'dist_lock_schedule') IS TRUE AS is_since_1_12, <is_hosted> AS is_hosted,
                       string_agg(for_grant, ', ') FILTER (WHERE NOT is_allowed AND need = 'lease') AS denied_for_lease,
                       string_agg(for_grant, ', ') FILTER (WHERE NOT is_allowed AND need IS NOT NULL) AS denied_for_run,
                       COALESCE(array_agg(name) FILTER (WHERE is_allowed), '{}') AS allowed
                  FROM (<privileges>) AS privileges) AS f

-- name: is_writable()
-- Tells a primary from a standby if no host claims to be the primary. The comment keeps Pgpool from asking a standby.
/*NO LOAD BALANCE*/ SELECT NOT current_setting('transaction_read_only')::boolean


-- === Connection limits ===

-- part: limits
-- Has a row for the CONNECTION LIMIT of the session's user, and one for that of the database. The server lets a superuser
-- exceed them, but those connections still take the slots of other roles.
FROM (SELECT rolconnlimit, true FROM pg_roles WHERE rolname = SESSION_USER UNION ALL
      SELECT datconnlimit, false FROM pg_database WHERE datname = current_database()) AS l (slots, is_of_role)
WHERE l.slots >= 0

-- name: connection_limit()
-- Returns the lower limit, or NULL.
SELECT min(l.slots) <limits>

-- name: free_slots(max_usage bigint)
-- Returns how many more connections would keep each limit at or below that percentage, or NULL without a limit. The
-- number can be negative. Background processes do not count towards a limit.
SELECT min(((l.slots * :max_usage) / 100) - (
           SELECT count(*) FROM pg_stat_activity WHERE datid IS NOT NULL AND usesysid IS NOT NULL AND leader_pid IS NULL
              AND CASE WHEN l.is_of_role THEN usename = SESSION_USER ELSE datname = current_database() END))
<limits>

-- name: has_spare_slots(pid bigint, max_usage bigint)
-- Returns whether less than that percentage of max_connections is in use, and no other limit applies. A pooler has a
-- limit that the server does not know, and gives itself away by announcing a process ID of its own.
SELECT pg_backend_pid() = :pid AND NOT EXISTS (SELECT <limits>)
   AND ((SELECT sum(pg_stat_get_db_numbackends(oid)) FROM pg_database) * 100)
       < (current_setting('max_connections')::bigint * :max_usage)


-- === Acquiring ===

-- part: recovery
-- Each attempt first returns the seconds that are left of a recovery period, or NULL. In a later column, this could miss
-- a period that ends right after it has refused the attempt.
date_part('epoch', @.lease_recovery_end() - clock_timestamp())

-- name: try_one(name text, owner text, ttl interval)
-- The second column is the token, or NULL.
SELECT <recovery>, CASE WHEN @.lease_try(:name, :owner, :ttl) THEN @.lease_token(:name, :owner) END

-- name: try_all(names text[], owner text, ttl interval)
SELECT <recovery>, @.lease_try_all(:names, :owner, :ttl)

-- name: recovery_left()
-- Has the response of a refused attempt, for a role that may wait but not try.
SELECT <recovery>, NULL

-- name: is_taken(names text[], owner text)
-- Explains a refusal that follows an attempt without a response, which may itself be in the way. Returns true if another
-- owner visibly holds one of the leases, or one is cooling. Otherwise the call fails as in an outage.
/*NO LOAD BALANCE*/ SELECT EXISTS (SELECT FROM @.leases AS l WHERE l.name = ANY (:names)
                                      AND (l.state = 'cooling' OR l.state = 'held' AND (l.owner = :owner) IS NOT TRUE))

-- name: wait_one(name text, owner text, ttl interval, wait interval)
-- Returns the token, or NULL. The owner comes first, because cancel_wait looks for it in a text that can be truncated.
CALL @.lease_acquire(owner => :owner, ttl => :ttl, wait => :wait, name => :name)

-- name: wait_all(names text[], owner text, ttl interval, wait interval)
CALL @.lease_acquire_all(owner => :owner, ttl => :ttl, wait => :wait, names => :names)

-- name: poll_each(names text[], owners text[], ttls interval[])
-- Keeps a place for each waiter, and never waits. After the columns of try_each, it returns an array of their positions.
-- The server runs the polls when it first reads them, which is after the first column. A release without a token gives
-- up a place.
WITH polls AS MATERIALIZED (
    SELECT p.token, p.position FROM UNNEST(:names, :owners, :ttls) AS t (name, owner, ttl), @.lease_poll(t.name, t.owner, t.ttl) AS p)
SELECT <recovery>, ARRAY(SELECT COALESCE(p.token, 0) FROM polls AS p), ARRAY(SELECT COALESCE(p.position, 0) FROM polls AS p)

-- name: poll_all(names text[], owner text, ttl interval)
-- After the columns of try_all, it returns the position of the list's one place.
WITH poll AS MATERIALIZED (SELECT p.tokens, p.position FROM @.lease_poll_all(:names, :owner, :ttl) AS p)
SELECT <recovery>, (SELECT p.tokens FROM poll AS p), (SELECT p.position FROM poll AS p)

-- name: check_keep(keep interval)
-- Lets the server validate `keep` before the job, instead of at the release. No tenure has the token 0.
SELECT @.lease_renew('pg_lease', 'pg_lease', :keep, 0::bigint)


-- === Holding ===

-- part: tenures
UNNEST(:names, :tokens) AS t (name, token)

-- name: renew(names text[], owner text, ttl interval, tokens bigint[])
-- Confirms a late grant. Returns whether all names were renewed.
SELECT bool_and(@.lease_renew(t.name, :owner, :ttl, t.token)) IS NOT FALSE FROM <tenures>

-- name: renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
-- Returns an array with true or false for each name, or NULL if its row is locked.
SELECT @.lease_renew_each(:names, :owners, :ttls, :tokens)

-- name: holder_roles(names text[], tokens bigint[], includes_own boolean)
-- Explains a refusal. Returns an array with the role of each tenure that is still held, or NULL. Without `includes_own`,
-- it omits roles whose privileges the session has.
SELECT ARRAY(SELECT (SELECT l.role::text FROM @.leases AS l
                      WHERE l.name = t.name AND l.token = t.token AND l.state = 'held'
                        AND (:includes_own OR pg_has_role(to_regrole(quote_ident(l.role)), 'USAGE') IS NOT TRUE))
               FROM <tenures>)


-- === On the application's connection ===
-- Prisma cannot read the type void, and Prisma 8 reads only the number of rows or a named text column.

-- name: fence_one(name text, token bigint)
SELECT @.lease_fence(:name, :token) IS NULL

-- name: fence_all(names text[], tokens bigint[])
SELECT @.lease_fence(t.name, t.token) IS NULL FROM <tenures>

-- name: fence_one_with_xid(name text, token bigint)
-- These variants return the transaction's ID for is_open, if the driver cannot show when that transaction ends.
SELECT pg_current_xact_id()::text FROM @.lease_fence(:name, :token)

-- name: fence_all_with_xid(names text[], tokens bigint[])
-- It has a single row, because a driver's fetch size could otherwise stop it early.
SELECT min(pg_current_xact_id()::text) FROM <tenures>, @.lease_fence(t.name, t.token)

-- name: run_finish_with_xid(name text, token bigint, detail text)
SELECT pg_current_xact_id()::text FROM @.lease_run_finish(:name, :token, true, :detail)

-- name: set_note(names text[], tokens bigint[], owner text, note text)
-- Returns a row for each lease that is no longer held.
SELECT 1 AS refused FROM <tenures> WHERE NOT @.lease_set_note(t.name, :owner, :note, t.token)

-- name: hand_over(name text, owner text, successor text, token bigint)
SELECT CASE WHEN @.lease_hand_over(:name, :owner, :successor, :token) THEN 'handed over'
            WHEN @.lease_token(:name, :owner) = :token THEN 'held' ELSE 'ended' END AS outcome


-- === Releasing ===
-- A token of NULL matches any tenure of the owner.

-- name: release_one(name text, owner text, token bigint, keep interval)
-- Returns whether the lease was held. It fails with 55P03 instead of waiting for a fence.
SELECT @.lease_release_nowait(:name, :owner, :keep, :token)

-- part: token_in_list
-- A list that gives up has a place at only one name. With the token -1, the server does not warn about the others.
COALESCE(t.token, @.lease_token(t.name, :owner), -1)

-- name: release_all(names text[], owner text, tokens bigint[], keep interval)
SELECT bool_and(@.lease_release_nowait(t.name, :owner, :keep, <token_in_list>)) IS NOT FALSE FROM <tenures>

-- name: release_one_async(name text, owner text, token bigint)
-- Each _async variant lacks the last parameter, has the same response, and lets the hosted script commit without flushing
-- the WAL. It must be alone in its transaction.
SELECT 1 = ALL (lease_internal.release_async(ARRAY[:name], ARRAY[:owner], ARRAY[:token], false))

-- name: release_all_async(names text[], owner text, tokens bigint[])
SELECT 1 = ALL (lease_internal.release_async(
    :names, array_fill(:owner::text, ARRAY[cardinality(:names)]), ARRAY(SELECT <token_in_list> FROM <tenures>), false))

-- name: release_owner(owner text)
-- Returns an array of the names that it has released.
SELECT @.lease_release_all(:owner)

-- name: is_open(xid xid8)
-- Returns true if that transaction is open. After a crash, its ID can lie in the future.
SELECT CASE WHEN age(:xid::xid) > 0 THEN pg_xact_status(:xid) = 'in progress' END


-- === Batches ===
-- The last column is an array with a result for each call: its token or 1, 0 if it was refused, or NULL if it has to be
-- sent again alone.

-- name: try_each(names text[], owners text[], ttls interval[])
SELECT <recovery>, @.lease_try_each(:names, :owners, :ttls)

-- name: release_each(released text[], holders text[], keeps interval[])
SELECT @.lease_release_each(:released, :holders, :keeps)

-- name: release_each_async(released text[], holders text[])
SELECT lease_internal.release_async(:released, :holders, NULL, true)

-- name: release_and_try_each(released text[], holders text[], keeps interval[], names text[], owners text[], ttls interval[])
-- The releases come first, so that an attempt can acquire a lease that the batch releases.
SELECT <recovery>, array_cat(@.lease_release_each(:released, :holders, :keeps), @.lease_try_each(:names, :owners, :ttls))


-- === Runs ===

-- name: run_check(name text, every interval, zone text, start interval, attempts integer, key text)
-- Without a key, it returns that of the current period.
SELECT due, key, warning, overlap FROM @.lease_run_check(:name, :every, :zone, :start, :attempts, :key)

-- name: run_start(name text, every interval, zone text, start interval, attempts integer, key text, owner text)
-- Returns the number of the attempt, or NULL if the key is no longer due.
SELECT @.lease_run_start_per(:name, :owner, :every, :zone, :start, :attempts, :key)

-- name: run_finish(name text, token bigint, succeeded boolean, detail text)
SELECT @.lease_run_finish(:name, :token, :succeeded, :detail) IS NULL

-- name: run_state(name text, key text, token bigint)
SELECT state FROM @.lease_runs WHERE name = :name AND key = :key AND token = :token

-- part: job_awaits_turn
-- Tests whether a delayed job that was refused should try again. The relation `job` has the `names` of its leases, and the
-- time `due_at`. It waits for the run of another key, including its `keep`. A holder without a run gets a minute to start
-- one, and its `keep` is a pause of the job. Neither that nor an acquisition from before `due_at` is awaited, because they
-- would skip a job that is not delayed.
COALESCE(
    (SELECT bool_and(r.key <> :key) FROM @.lease_runs AS r WHERE r.name = :name AND r.succeeded IS NULL AND r.state = 'running'),
    NOT EXISTS (SELECT FROM @.leases AS l WHERE l.name = ANY (job.names) AND l.state = ANY ('{held,cooling}') AND (
        l.acquired_at < job.due_at
        OR (l.state = 'cooling' OR l.acquired_at < (clock_timestamp() - '1 min'::interval))
           AND NOT EXISTS (SELECT FROM @.lease_runs AS r WHERE r.name = :name AND r.started_at >= l.acquired_at))))

-- name: run_is_pending(name text, key text, attempts integer, delay interval)
-- Returns whether a job that was refused after that delay should try again.
SELECT @.lease_run_due(:name, :key, :attempts) AND <job_awaits_turn>
  FROM (SELECT ARRAY[:name], clock_timestamp() - :delay) AS job (names, due_at)

-- name: nowait_condition()
-- Makes the rest of the transaction fail with 55P03 instead of waiting for a lock. A timeout of 0 would mean forever.
-- Libraries add it only to rare statements, because RDS Proxy pins a connection that calls set_config.
set_config('lock_timeout', '10ms', true) IS NOT NULL


-- === Schedules ===
-- sql/runs/schedule.sql makes all decisions. Before version 1.12, these statements fail with 42883.

-- name: schedule_next(name text, every interval, zone text, start interval, attempts integer, retry_after interval, within interval, open_key text)
-- The loop logs `warning` unless the last response had the same one. If the job is due, it then runs it for `key`, and
-- otherwise sleeps for `seconds`. It passes `open_key` back in its next call, and NULL in its first.
SELECT s.due, s.key, s.seconds, s.warning, s.open_key
  FROM @.dist_lock_schedule(:name, :every, :zone, :start, :attempts, :retry_after, :within, NULL::text, :open_key) AS s

-- name: schedule_start(name text, every interval, zone text, start interval, attempts integer, key text, owner text, retry_after interval, within interval)
-- Replaces run_start. It decides again under the lease, because another process may have failed since schedule_next.
SELECT CASE WHEN s.due THEN @.lease_run_start_per(:name, :owner, :every, :zone, :start, :attempts, :key) END
  FROM @.dist_lock_schedule(:name, :every, :zone, :start, :attempts, :retry_after, :within, :owner, :key) AS s


-- === For the tests of applications ===

-- name: free_leases()
-- Frees some of the leases that the role may free, within the size of the lock table. Repeat it until it returns 0.
SELECT count(*) FILTER (WHERE CASE WHEN owner IS NULL THEN @.lease_reopen(name) ELSE @.lease_release(name, owner) END)
  FROM (SELECT name, owner FROM @.leases WHERE state = ANY ('{held,cooling}')
           AND COALESCE(pg_has_role(to_regrole(quote_ident(role)), 'USAGE'), COALESCE(owner, last_owner) IS NOT NULL)
         LIMIT 250) AS l

-- name: forget_runs()
SELECT count(@.lease_run_forget(name, key)) FROM (SELECT DISTINCT name, key FROM @.lease_runs WHERE owner IS NOT NULL) AS r


-- === Only Go, whose drivers cannot all cancel a statement ===

-- part: as_session_user
-- Only the session's user can see and cancel its sessions, so this undoes SET ROLE for one statement.
CASE WHEN CURRENT_USER = SESSION_USER THEN true ELSE set_config('role', 'none', true) IS NOT NULL END

-- part: tagged_wait
FROM pg_stat_activity WHERE state = 'active' AND starts_with(query, 'CALL') AND strpos(query, :tag) > 0

-- name: cancel_wait(tag text)
SELECT CASE WHEN <as_session_user> THEN (SELECT count(pg_cancel_backend(pid)) <tagged_wait>) END

-- name: may_be_waiting(tag text)
-- Returns false only if the server certainly does not know the waiter. A standby does not list the sessions of its
-- primary, and without track_activities a session sees no activity, not even its own.
SELECT CASE WHEN <as_session_user> THEN pg_is_in_recovery() OR EXISTS (SELECT <tagged_wait>)
    OR NOT EXISTS (SELECT FROM pg_stat_activity WHERE state = 'active' AND pid = pg_backend_pid()) END


-- === Only Python ===

-- part: unfinished_run
SELECT FROM @.dist_lock_held_run AS r WHERE r.name = :name AND r.token = :token AND r.succeeded IS NULL

-- name: run_is_locked(name text, token bigint)
-- Returns whether the transaction of finish() still locks the run. lease_run_finish writes through this view.
SELECT EXISTS (<unfinished_run>) AND NOT EXISTS (<unfinished_run> FOR NO KEY UPDATE SKIP LOCKED)


-- === Only Java ===

-- name: backend_pid()
SELECT pg_backend_pid()

-- name: check_each(names text[], owners text[], tokens bigint[])
-- Returns an array that tells whether each lease is still held, or NULL on a standby, whose data may be out of date.
SELECT CASE WHEN NOT pg_is_in_recovery() THEN ARRAY(
    SELECT (@.lease_token(t.name, t.owner) = t.token) IS TRUE FROM UNNEST(:names, :owners, :tokens) AS t (name, owner, token)) END

-- name: lease_history(name text)
-- Serves a delayed ShedLock task, which has no run. The last column has the seconds since the lease was last acquired or
-- released, and is negative while it is cooling.
SELECT state, grants, takeovers, date_part('epoch', clock_timestamp())
       - date_part('epoch', GREATEST(acquired_at, CASE WHEN state = ANY ('{cooling,free}') THEN expiry END, '-infinity')) AS unchanged_seconds
  FROM @.leases WHERE name = :name
