-- The functions and procedures that src/entry/functions.cpp implements.
-- Invariant: no name is overloaded, so that a GRANT or REVOKE needs no argument types.

--
-- The three calls
--

-- The cost is high, so that the planner calls these functions only for rows that have passed all cheaper filters.

CREATE FUNCTION lease_try(name text, owner text, ttl interval)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_try'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try(text, text, interval) IS
'Takes the lease "name" for "owner" until "ttl" from now, if the lease is available. If the owner already holds the lease, sets the expiry to "ttl" from now and keeps the token. Never waits for another owner. Returns true if the lease was granted or extended.';

CREATE FUNCTION lease_renew(name text, owner text, ttl interval, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_renew'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew(text, text, interval, bigint) IS
'Sets the expiry of the tenure that "owner" holds to "ttl" from now. If "token" is given, the tenure must have this token. Returns false if the owner does not hold the lease. An expired tenure is lost, even if no other owner took the lease.';

CREATE FUNCTION lease_release(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release(text, text, interval, bigint) IS
'Ends the tenure that "owner" holds. If "token" is given, the tenure must have this token. With "keep", the lease is cooling until that long after the grant. Returns false, and a WARNING with the reason, if the owner does not hold the lease.';

--
-- Fences
--

CREATE FUNCTION lease_token(name text, owner text)
RETURNS bigint
AS 'MODULE_PATHNAME', 'lease_token'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_token(text, text) IS
'The fencing token of the lease "name" if "owner" holds it at this moment, else NULL.';

CREATE FUNCTION lease_fence(name text, token bigint)
RETURNS void
AS 'MODULE_PATHNAME', 'lease_fence'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_fence(text, bigint) IS
'Raises SQLSTATE LEASE unless "token" is the current token of the lease "name". Then prevents each new grant, release and break of the lease until this transaction ends. Call it first in the transaction that writes.';

CREATE FUNCTION lease_fenced()
RETURNS trigger
AS 'MODULE_PATHNAME', 'lease_fenced'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_fenced() IS
'Trigger function with the name of a lease as its argument. Only a transaction that has passed lease_fence() for this lease can write the table.';

--
-- Waiting
--

CREATE PROCEDURE lease_acquire(name text, owner text, ttl interval, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) IS
'Waits for the lease "name", for at most "wait" (NULL: without a limit), and grants it to "owner" until "ttl" after the grant. Waiting sessions get the lease in the order of their calls. Returns the token, or NULL if the time is up. If the owner already holds the lease, the call extends the tenure and returns its token at once. If the input value of "token" is -1, the call only starts a new tenure, and waits for the end of the owner''s current one. Other input values of "token" have no effect.';

CREATE PROCEDURE lease_acquire_all(names text[], owner text, ttl interval, wait interval DEFAULT NULL, INOUT tokens bigint[] DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire_all'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire_all(text[], text, interval, interval, bigint[]) IS
'Waits until all of these leases are available together, for at most "wait" (NULL: without a limit), and grants them to "owner" until "ttl" after the grant. Holds none of them before. Returns their tokens in the order of the names, or NULL if the time is up.';

CREATE PROCEDURE lease_watch(name text, known bigint, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_watch'
LANGUAGE C;
COMMENT ON PROCEDURE lease_watch(text, bigint, interval, bigint) IS
'Waits until the current token of the lease "name" differs from "known", for at most "wait" (NULL: without a limit). Returns the current token, or "known" if the time is up. A token of NULL means that the lease has no holder.';

--
-- Other calls of a holder
--

CREATE FUNCTION lease_attach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_attach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_attach(text, text) IS
'Attaches the tenure that "owner" holds to this session. The keeper renews the lease with its last ttl, and releases it when the session ends. Returns false if the owner does not hold the lease.';

CREATE FUNCTION lease_detach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_detach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_detach(text, text) IS
'Undoes lease_attach(). The tenure ends at its expiry unless the holder renews it. Returns false if the tenure is not attached to this session.';

CREATE FUNCTION lease_set_note(name text, owner text, note text, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_set_note'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_set_note(text, text, text, bigint) IS
'Sets the note of the lease "name", a text of at most 1000 bytes, which all roles can read in the view "leases" until the tenure ends. NULL removes the note. Returns false if "owner" does not hold the lease.';

CREATE FUNCTION lease_hand_over(name text, owner text, successor text DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_hand_over'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_hand_over(text, text, text, bigint) IS
'Gives the lease "name" to the owner "successor", with a new token. Without "successor", gives the lease to the first session that waits for it. Returns false, with a WARNING, if "owner" does not hold the lease, or if no session can accept it.';

CREATE FUNCTION lease_release_nowait(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000 SET lock_timeout TO '10ms';
COMMENT ON FUNCTION lease_release_nowait(text, text, interval, bigint) IS
'Does the same as lease_release(), but raises SQLSTATE 55P03 after 10 ms at a lock, such as that of a fence.';

CREATE FUNCTION lease_reopen(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_reopen'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_reopen(text) IS
'Ends the cooling time of the lease "name", so that the next try gets the lease. Allowed for roles that have the privileges of the role that held the lease last. Never ends a tenure. Returns false if the lease is not cooling.';

--
-- Several leases in one call
--

CREATE FUNCTION lease_try_any(names text[], owner text, ttl interval)
RETURNS text
AS 'MODULE_PATHNAME', 'lease_try_any'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_any(text[], text, interval) IS
'Takes the first available of several interchangeable leases. If "owner" already holds one of them, sets its expiry to "ttl" from now instead. Returns the name of the lease, or NULL if none is available.';

CREATE FUNCTION lease_try_all(names text[], owner text, ttl interval)
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_all(text[], text, interval) IS
'Takes all of these leases until "ttl" from now, or none. Leases that the owner already holds are extended. Returns their tokens in the order of the names, or NULL if one of the leases is not available.';

CREATE FUNCTION lease_renew_all(names text[], owner text, ttl interval)
RETURNS text[]
AS 'MODULE_PATHNAME', 'lease_renew_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew_all(text[], text, interval) IS
'Renews all of these leases that "owner" holds, in one transaction. Returns the names renewed, in the order given, each once.';

CREATE FUNCTION lease_release_all(owner text)
RETURNS text[]
AS 'MODULE_PATHNAME', 'lease_release_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release_all(text) IS
'Releases all leases that "owner" holds, and returns their names. Leaves out leases that lease_release() would not release for the calling role.';

CREATE FUNCTION lease_try_each(names text[], owners text[], ttls interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_each(text[], text[], interval[]) IS
'Tries several leases, each with its own owner and ttl, and never waits for a gate or a row. Returns an answer for each lease. A token: the owner holds the lease. 0: lease_try() would return false. NULL: unchanged, call lease_try().';

CREATE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
AS 'MODULE_PATHNAME', 'lease_renew_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Renews several leases, each with its own owner, ttl and token, and never waits for a row. Returns an answer for each lease. True: renewed. False: the owner does not hold the lease. NULL: unchanged, because the row is locked or the ttl was refused.';

CREATE FUNCTION lease_release_each(names text[], owners text[], keeps interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_release_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release_each(text[], text[], interval[]) IS
'Releases several leases, each with its own owner and keep, and never waits for a gate or a row. Returns an answer for each lease. 1: released. 0: the owner does not hold the lease. NULL: unchanged, call lease_release().';

--
-- Administration
--

CREATE FUNCTION lease_break(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_break'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_break(text) IS
'Ends the current tenure of any owner of the lease "name", or its cooling time. Waits for transactions that have passed its fence. Returns false if the lease is neither held nor cooling.';

CREATE FUNCTION lease_purge(idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'lease_purge'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_purge(interval) IS
'Deletes the rows of leases that have had no holder for at least "idle". Skips leases that another session uses. Returns the number of deleted rows.';

CREATE PROCEDURE lease_purge_batches(idle interval, INOUT deleted bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_purge_batches'
LANGUAGE C;
COMMENT ON PROCEDURE lease_purge_batches(interval, bigint) IS
'Deletes the rows of leases that have had no holder for at least "idle", as lease_purge does, but commits after each batch of some hundred rows. Returns the number of deleted rows.';

CREATE FUNCTION dist_lock_purge_leases(names text[], idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'dist_lock_purge_leases'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION dist_lock_purge_leases(text[], interval) IS
'Internal. Purges those of the given leases that are idle. Needs the right to call lease_purge_batches().';
