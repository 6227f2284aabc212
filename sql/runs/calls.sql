-- Starts, finishes and forgets runs, with the rights of the caller. The bodies are bound to their objects when they
-- are created. So they depend neither on search_path nor on the name of the schema.
-- Invariant: a key starts at most "attempts" times, and never after a success.

CREATE OR REPLACE FUNCTION @extschema@.lease_run_due(name text, key text, attempts integer DEFAULT 1) RETURNS boolean
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_require(num_nulls(name, key, attempts) = 0, '22004', 'name, key and attempts must not be null'),
           @extschema@.dist_lock_require(octet_length(name) BETWEEN 1 AND 255, '22023', 'name must have 1 to 255 bytes'),
           @extschema@.dist_lock_require(octet_length(key) BETWEEN 1 AND 255, '22023', 'key must have 1 to 255 bytes'),
           @extschema@.dist_lock_require(attempts > 0, '22023', 'attempts must be at least 1');
    SELECT bool_or(state = 'running') IS TRUE OR bool_or(state = 'succeeded' OR attempt >= attempts) IS NOT TRUE
      FROM @extschema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $2);
END;
COMMENT ON FUNCTION @extschema@.lease_run_due(text, text, integer) IS
'Returns false if the key has succeeded, or if all of its attempts have ended. Only reads.';

-- A grant or fence of the extension can succeed although the snapshot does not show this tenure.
CREATE OR REPLACE FUNCTION @extschema@.dist_lock_prepare_write(name text, token bigint) RETURNS void
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_require(bool_and(l.token = $2), '40001',
                                         format('lease "%s" has changed after the transaction''s snapshot', $1))
      FROM @extschema@.leases AS l WHERE l.name = $1;
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') <> 'remote_apply';
END;
COMMENT ON FUNCTION @extschema@.dist_lock_prepare_write(text, bigint) IS
'Internal. Checks that the snapshot shows the tenure, and makes this transaction wait for the disk.';

-- The caller has passed the fence, or has just taken the lease.
CREATE OR REPLACE FUNCTION @extschema@.dist_lock_add_run(name text, owner text, key text, attempts integer, token bigint)
RETURNS integer
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_prepare_write(name, token);
    -- Also offers the row of the last attempt again. That raises 40001 if the snapshot lacks the end of this attempt.
    -- No attempt follows an unfinished one of this tenure, whose success another session may commit at any moment.
    INSERT INTO @extschema@.dist_lock_held_run (name, owner, key, token, attempt)
    SELECT $1, $2, $3, $5, generate_series(COALESCE(max(attempt), 1), COALESCE(max(attempt), 0)
                                           + (bool_or(r.token = $5 AND finished_at IS NULL) IS NOT TRUE)::integer)
      FROM @extschema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $3)
    HAVING CASE WHEN @extschema@.lease_run_due($1, $3, attempts) THEN COALESCE(max(attempt), 0) < attempts END
        ON CONFLICT DO NOTHING;
    SELECT CASE WHEN @extschema@.dist_lock_require(r.key = $3, '55000',
                         format('lease "%s" has an unfinished run of key "%s"', r.name, r.key)) THEN attempt END
      FROM @extschema@.dist_lock_held_run AS r WHERE (r.name, r.token) = ($1, $5) AND succeeded IS NULL;
END;
COMMENT ON FUNCTION @extschema@.dist_lock_add_run(text, text, text, integer, bigint) IS 'Internal. Records a start.';

CREATE OR REPLACE FUNCTION @extschema@.lease_run_start(name text, owner text, key text, attempts integer DEFAULT 1)
RETURNS integer
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_add_run(name, owner, key, attempts, token)
      FROM (SELECT token,
                   @extschema@.dist_lock_require(token IS NOT NULL, 'LEASE',
                                                 format('owner "%s" does not hold lease "%s"', owner, name)),
                   @extschema@.lease_fence(name, token)
              FROM @extschema@.lease_token(name, owner) AS token OFFSET 0) AS fenced;
END;
COMMENT ON FUNCTION @extschema@.lease_run_start(text, text, text, integer) IS
'Begins a run of "key" in the tenure of "owner", and returns the number of the attempt. Returns NULL if the key has succeeded, or if its attempts are used up. A repeated call returns the same number.';

CREATE OR REPLACE FUNCTION @extschema@.lease_try_once(name text, owner text, ttl interval, key text, attempts integer DEFAULT 1)
RETURNS bigint
COST 10000 BEGIN ATOMIC
    SELECT CASE WHEN token IS NULL THEN NULL
                WHEN @extschema@.dist_lock_add_run(name, owner, key, attempts, token) IS NOT NULL THEN token
                -- Another run has ended just before the try.
                WHEN token = earlier_token THEN NULL
                WHEN @extschema@.lease_release(name, owner, NULL::interval, token) THEN NULL
           END
      FROM (SELECT earlier_token,
                   CASE WHEN NOT @extschema@.lease_run_due(name, key, attempts) THEN NULL
                        WHEN @extschema@.lease_try(name, owner, ttl) THEN @extschema@.lease_token(name, owner)
                   END AS token
              FROM @extschema@.lease_token(name, owner) AS earlier_token OFFSET 0) AS tried;
END;
COMMENT ON FUNCTION @extschema@.lease_try_once(text, text, interval, text, integer) IS
'Takes the lease and begins a run of "key". Returns the token, or NULL if the lease is not available or the key is not due. Writes nothing for a key that is not due.';

CREATE OR REPLACE FUNCTION @extschema@.lease_run_finish(
    name text, token bigint, succeeded boolean DEFAULT true, detail text DEFAULT NULL)
RETURNS void
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_require(succeeded IS NOT NULL, '22004', 'succeeded must not be null');
    SELECT @extschema@.lease_fence(name, token);
    SELECT @extschema@.dist_lock_prepare_write(name, token);
    -- A second call fails, so that a repeated transaction cannot commit its writes twice.
    WITH finished AS (
        UPDATE @extschema@.dist_lock_held_run AS r SET finished_at = clock_timestamp(), succeeded = $3, detail = left($4, 1000)
         WHERE (r.name, r.token) = ($1, $2) AND r.succeeded IS NULL RETURNING attempt)
    SELECT @extschema@.dist_lock_require(count(*) = 1, '55000',
                                         format('lease "%s" has no unfinished run with token %s', name, token))
      FROM finished;
END;
COMMENT ON FUNCTION @extschema@.lease_run_finish(text, bigint, boolean, text) IS
'Passes the fence, and records the end of the run of this tenure, with the first 1000 characters of "detail". Fails if the tenure has no unfinished run.';

CREATE OR REPLACE FUNCTION @extschema@.lease_run_forget(name text, key text) RETURNS boolean
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.lease_run_due(name, key, 1); -- checks the arguments
    WITH forgotten AS (DELETE FROM @extschema@.dist_lock_own_run AS r WHERE (r.name, r.key) = ($1, $2) RETURNING r.key)
    SELECT @extschema@.dist_lock_require(
               count(*) = (SELECT count(*) FROM @extschema@.dist_lock_own_run AS o WHERE (o.name, o.key) = ($1, $2)),
               '42501', format('key "%s" of lease "%s" was run by another role', $2, $1))
           AND @extschema@.dist_lock_require(bool_or(state = 'running') IS NOT TRUE,
               '55006', format('key "%s" of lease "%s" is still running', $2, $1))
           AND EXISTS (SELECT FROM forgotten)
      FROM @extschema@.lease_runs AS r WHERE (r.name, r.key) = ($1, $2);
END;
COMMENT ON FUNCTION @extschema@.lease_run_forget(text, text) IS
'Deletes the runs of a key, so that it runs again. Allowed for the role that ran it. Returns false if the key has no run.';

CREATE OR REPLACE FUNCTION @extschema@.lease_run_purge(older_than interval, name text DEFAULT NULL) RETURNS bigint
COST 10000 BEGIN ATOMIC
    SELECT @extschema@.dist_lock_require(older_than IS NOT NULL, '22004', 'older_than must not be null'),
           @extschema@.dist_lock_require(older_than >= '0', '22023', 'older_than must not be negative');
    WITH keys AS (
        SELECT r.name, r.key, max(finished_at) FILTER (WHERE state = 'succeeded') AS success,
               max(max(finished_at) FILTER (WHERE state = 'succeeded')) OVER (PARTITION BY r.name) AS last_success,
               bool_and(state <> 'running' AND clock_timestamp() - COALESCE(finished_at, started_at) >= older_than) AS is_old
          FROM @extschema@.lease_runs AS r WHERE $2 IS NULL OR r.name = $2 GROUP BY r.name, r.key
    ), deleted AS (
        DELETE FROM @extschema@.dist_lock_own_run AS r USING keys AS k
         WHERE (r.name, r.key) = (k.name, k.key) AND is_old AND (success = last_success) IS NOT TRUE RETURNING r.key)
    SELECT count(*) FROM deleted;
END;
COMMENT ON FUNCTION @extschema@.lease_run_purge(interval, text) IS
'Forgets the keys whose runs are all older than "older_than", of one lease or of all. Keeps the last success of each lease, and the runs of other roles. Returns the number of deleted runs.';
