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
'Acquires the lease "name" for "owner" if it is available. The lease expires after "ttl". If the owner already holds it, renews it and keeps the token. Never waits for another owner. Returns true if the lease was acquired or renewed.';

CREATE FUNCTION lease_renew(name text, owner text, ttl interval, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_renew'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew(text, text, interval, bigint) IS
'Renews the lease if "owner" holds it, so that it expires "ttl" from now. If "token" is given, it must be the current token. Returns false if the owner does not hold the lease. An expired lease cannot be renewed, even if no other owner has acquired it.';

CREATE FUNCTION lease_release(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_release'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release(text, text, interval, bigint) IS
'Releases the lease if "owner" holds it. If "token" is given, it must be the current token. With "keep", the lease stays unavailable until that long after it was acquired. Returns false, and raises a WARNING with the reason, if the owner does not hold the lease.';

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
'Raises SQLSTATE LEASE unless "token" is the current token of the lease "name". Once this check has passed, no other session can take over, release or break the lease until this transaction ends. Call it first in the transaction that writes.';

CREATE FUNCTION lease_fenced()
RETURNS trigger
AS 'MODULE_PATHNAME', 'lease_fenced'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_fenced() IS
'Trigger function with the name of a lease as its argument. Only a transaction that has successfully called lease_fence() for this lease can write to the table.';

--
-- Waiting
--

CREATE PROCEDURE lease_acquire(name text, owner text, ttl interval, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire(text, text, interval, interval, bigint) IS
'Waits up to "wait" (NULL: forever) for the lease "name", and acquires it for "owner". The TTL starts when the lease is acquired. Waiters are served in the order of their calls. Returns the token, or NULL on timeout. If the owner already holds the lease, renews it and returns its token immediately. Pass -1 as "token" to wait until the lease is available again instead, and get a new token. Other input values of "token" have no effect.';

CREATE PROCEDURE lease_acquire_all(names text[], owner text, ttl interval, wait interval DEFAULT NULL, INOUT tokens bigint[] DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_acquire_all'
LANGUAGE C;
COMMENT ON PROCEDURE lease_acquire_all(text[], text, interval, interval, bigint[]) IS
'Waits up to "wait" (NULL: forever) until all of these leases are available at the same time, and acquires them for "owner". Acquires none of them until then. Returns their tokens in the order of the names, or NULL on timeout.';

CREATE FUNCTION lease_poll(name text, owner text, ttl interval, INOUT token bigint DEFAULT NULL, OUT "position" integer)
AS 'MODULE_PATHNAME', 'lease_poll'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_poll(text, text, interval, bigint) IS
'Acquires the lease "name" if it is the turn of "owner", and returns the token. Otherwise keeps the place of "owner" in the queue for three seconds, and returns its position. Never waits. To give up the place, call lease_release(). Input values of "token" are as for lease_acquire().';

CREATE FUNCTION lease_poll_all(names text[], owner text, ttl interval, OUT tokens bigint[], OUT "position" integer)
AS 'MODULE_PATHNAME', 'lease_poll_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_poll_all(text[], text, interval) IS
'Like lease_poll(), but acquires all of these leases or none. The place is at the lease that is in the way.';

CREATE PROCEDURE lease_watch(name text, known bigint, wait interval DEFAULT NULL, INOUT token bigint DEFAULT NULL)
AS 'MODULE_PATHNAME', 'lease_watch'
LANGUAGE C;
COMMENT ON PROCEDURE lease_watch(text, bigint, interval, bigint) IS
'Waits until the current token of the lease "name" differs from "known", for at most "wait" (NULL: forever). Returns the current token, or "known" on timeout. A token of NULL means that the lease has no holder.';

--
-- Other calls of a holder
--

CREATE FUNCTION lease_attach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_attach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_attach(text, text) IS
'Attaches the lease to this session if "owner" holds it. A background worker, the keeper, then renews the lease with its last TTL, and releases it when the session ends. Returns false if the owner does not hold the lease.';

CREATE FUNCTION lease_detach(name text, owner text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_detach'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_detach(text, text) IS
'Undoes lease_attach(), so that the lease expires unless the holder renews it. Returns false if the lease is not attached to this session.';

CREATE FUNCTION lease_set_note(name text, owner text, note text, token bigint DEFAULT NULL)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_set_note'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_set_note(text, text, text, bigint) IS
'Sets the note of the lease "name", a string of at most 1000 bytes, which all roles can read in the view "leases" for as long as "owner" holds the lease. NULL removes the note. Returns false if "owner" does not hold the lease.';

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
'Like lease_release(), but raises SQLSTATE 55P03 instead of waiting more than 10 ms for a lock, for example for a transaction that has called lease_fence().';

CREATE FUNCTION lease_reopen(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_reopen'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_reopen(text) IS
'Makes a cooling lease (one that was released with "keep") available immediately. Requires the privileges of the role that last held it. Never affects a held lease. Returns false if the lease is not cooling.';

--
-- Several leases in one call
--

CREATE FUNCTION lease_try_any(names text[], owner text, ttl interval)
RETURNS text
AS 'MODULE_PATHNAME', 'lease_try_any'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_any(text[], text, interval) IS
'Acquires any one of several interchangeable leases. The search starts at a position that depends on a hash of "owner", so the order of the names is not a preference. If the owner already holds one of them, renews that one instead. Returns the name of the lease, or NULL if none is available.';

CREATE FUNCTION lease_try_all(names text[], owner text, ttl interval)
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_all'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_all(text[], text, interval) IS
'Acquires either all of these leases or none of them. Leases that the owner already holds are renewed. Returns their tokens in the order of the names, or NULL if one of the leases is not available.';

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
'Releases all leases that "owner" holds, and returns their names. Skips leases that the calling role lacks the privileges to release.';

CREATE FUNCTION lease_try_each(names text[], owners text[], ttls interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_try_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_try_each(text[], text[], interval[]) IS
'Batch form of lease_try(), with one owner and TTL per name. Never waits for a locked lease. Returns one result per name: the token if the owner now holds the lease, 0 if the lease is unavailable, or NULL if it was skipped and needs a separate call of lease_try().';

CREATE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
AS 'MODULE_PATHNAME', 'lease_renew_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Batch form of lease_renew(), with one owner, TTL and token per name. Never waits for a locked row. Returns one result per name: true if the lease was renewed, false if the owner does not hold it, or NULL if it was skipped because its row is locked or the TTL is invalid.';

CREATE FUNCTION lease_release_each(names text[], owners text[], keeps interval[])
RETURNS bigint[]
AS 'MODULE_PATHNAME', 'lease_release_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_release_each(text[], text[], interval[]) IS
'Batch form of lease_release(), with one owner and "keep" per name. Never waits for a locked lease. Returns one result per name: 1 if the lease was released, 0 if the owner does not hold it, or NULL if it was skipped and needs a separate call of lease_release().';

--
-- Administration
--

CREATE FUNCTION lease_break(name text)
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_break'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_break(text) IS
'Forcibly releases the lease "name", whoever holds it, or makes it available if it is cooling (released with "keep"). Waits for open transactions that have called lease_fence() on it. Returns false if the lease is neither held nor cooling.';

CREATE FUNCTION lease_skip_recovery()
RETURNS boolean
AS 'MODULE_PATHNAME', 'lease_skip_recovery'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION lease_skip_recovery() IS
'Ends the current period of lease.failover_grace in all databases. Returns false if there is none. Safe only after a switchover that has lost no commit.';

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
'Deletes the rows of leases that have had no holder for at least "idle", as lease_purge does, but commits after each batch of a few hundred rows. Returns the number of deleted rows.';

CREATE FUNCTION dist_lock_purge_leases(names text[], idle interval)
RETURNS bigint
AS 'MODULE_PATHNAME', 'dist_lock_purge_leases'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
COMMENT ON FUNCTION dist_lock_purge_leases(text[], interval) IS
'Internal. Purges those of the given leases that are idle. Requires the EXECUTE privilege on lease_purge_batches().';
