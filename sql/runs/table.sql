-- The table of runs, and the views through which roles read and change it.
-- Invariant: only the role of a tenure writes its runs, and a tenure has at most one unfinished run.

CREATE TABLE IF NOT EXISTS @extschema@.dist_lock_run (
    name        text COLLATE "C",
    key         text COLLATE "C",
    attempt     integer,
    token       bigint NOT NULL,
    owner       text COLLATE "C" NOT NULL,
    role        name NOT NULL DEFAULT current_user,
    started_at  timestamptz NOT NULL DEFAULT clock_timestamp(),
    finished_at timestamptz,
    succeeded   boolean,
    detail      text,
    PRIMARY KEY (name, key, attempt)
);
CREATE UNIQUE INDEX IF NOT EXISTS dist_lock_run_unfinished ON @extschema@.dist_lock_run (name, token)
 WHERE succeeded IS NULL;
COMMENT ON TABLE @extschema@.dist_lock_run IS 'One row for each attempt at a key. Read it through the view "lease_runs".';

CREATE OR REPLACE FUNCTION @extschema@.dist_lock_require(condition boolean, code text, message text) RETURNS boolean
LANGUAGE plpgsql AS $$
BEGIN
    IF condition THEN
        RETURN true;
    END IF;
    RAISE USING ERRCODE = code, MESSAGE = message;
END $$;
COMMENT ON FUNCTION @extschema@.dist_lock_require(boolean, text, text) IS 'Internal. Raises the errors of runs.';

CREATE OR REPLACE VIEW @extschema@.lease_runs AS
SELECT r.name, r.key, r.attempt, r.token,
       CASE WHEN caller.may_see THEN r.owner END AS owner,
       r.started_at, r.finished_at,
       CASE WHEN caller.may_see THEN r.detail END AS detail,
       CASE WHEN r.succeeded THEN 'succeeded'
            WHEN NOT r.succeeded THEN 'failed'
            WHEN (SELECT max(d.expiry) FROM ONLY @extschema@.dist_lock AS d
                   WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner)) > clock_timestamp() THEN 'running'
            ELSE 'lost'
       END AS state
  FROM @extschema@.dist_lock_run AS r,
       LATERAL (SELECT pg_has_role('pg_read_all_stats', 'USAGE')
                       OR pg_has_role(to_regrole(quote_ident(r.role)), 'USAGE')) AS caller (may_see)
 -- The dump of an older version closes only the view "leases" when it is restored.
 WHERE (SELECT @extschema@.dist_lock_require(has_table_privilege(typrelid, 'SELECT'), '42501',
                                             'permission denied for view leases')
          FROM pg_type WHERE oid = pg_typeof(NULL::@extschema@.leases));
COMMENT ON VIEW @extschema@.lease_runs IS 'One row for each attempt at a key, with its outcome.';

-- Each form has its own rule for the role of a caller, and puts it into this view.
CREATE OR REPLACE VIEW @extschema@.dist_lock_held_run WITH (security_barrier) AS
SELECT name, key, attempt, token, owner, finished_at, succeeded, detail FROM @extschema@.dist_lock_run AS r
 WHERE (SELECT bool_or(d.granted_to IS NULL OR pg_has_role(@caller@, to_regrole(quote_ident(d.granted_to)), 'USAGE'))
          FROM ONLY @extschema@.dist_lock AS d WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner))
  WITH CHECK OPTION;
COMMENT ON VIEW @extschema@.dist_lock_held_run IS 'Internal. The runs that the caller may start and finish.';

CREATE OR REPLACE VIEW @extschema@.dist_lock_own_run WITH (security_barrier) AS
SELECT name, key FROM @extschema@.dist_lock_run
 WHERE pg_has_role(to_regrole(quote_ident(role)), 'USAGE') OR has_table_privilege(tableoid, 'DELETE');
COMMENT ON VIEW @extschema@.dist_lock_own_run IS 'Internal. The runs that the caller may delete.';

-- The name of the schema must not stand in this quoted text, which it could end.
DO $$ BEGIN EXECUTE (
    SELECT string_agg(format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, meaning), ';')
      FROM (VALUES ('name', 'Name of the lease.'),
                   ('key', 'The piece of work, for example a period.'),
                   ('attempt', 'Number of the run for this key, from 1.'),
                   ('token', 'Token of the tenure in which the run started.'),
                   ('owner', 'Owner of that tenure.'),
                   ('role', 'Role that started the run.'),
                   ('started_at', 'Time of the start.'),
                   ('finished_at', 'Time of lease_run_finish(), or NULL.'),
                   ('succeeded', 'Outcome, or NULL if the run was not finished.'),
                   ('detail', 'Text from lease_run_finish().'),
                   ('state', 'running, succeeded, failed, or lost if the tenure ended first.')) AS c (attname, meaning)
           JOIN pg_attribute USING (attname) JOIN pg_class AS r ON r.oid = attrelid
           JOIN pg_proc ON (proname, pronamespace, proowner) = ('dist_lock_require', relnamespace, relowner)
     WHERE relname IN ('dist_lock_run', 'lease_runs', 'dist_lock_held_run', 'dist_lock_own_run')
       AND pg_get_userbyid(relowner) = current_user);
END $$;
