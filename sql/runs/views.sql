-- The views through which roles read and change the runs. The functions have the rights of their caller.
-- Invariant: no role has both INSERT and UPDATE on one view, because ON CONFLICT DO UPDATE reaches rows that a view hides.

CREATE OR REPLACE FUNCTION dist_lock_require(condition boolean, code text, message text) RETURNS boolean
LANGUAGE plpgsql STABLE AS $$
BEGIN
    IF condition THEN
        RETURN true;
    END IF;
    RAISE USING ERRCODE = code, MESSAGE = message;
END $$;
COMMENT ON FUNCTION dist_lock_require(boolean, text, text) IS 'Internal. Raises an error in a view.';

-- No column reads the clock, so that the planner can use the table's indexes, and omit the join where `state` is not read.
-- The view needs the right to read "leases", because the dump of an older version closes only that view.
-- In older versions, a role could store any time, any length of detail, and a period whose double overflows.
CREATE OR REPLACE VIEW lease_runs AS
SELECT r.name, r.key, r.attempt, r.token,
       CASE WHEN caller.may_see THEN r.owner END AS owner,
       r.started_at,
       CASE WHEN isfinite(r.finished_at) THEN r.finished_at END AS finished_at,
       CASE WHEN caller.may_see THEN left(r.detail, 1000) END AS detail,
       CASE WHEN r.succeeded THEN 'succeeded'
            WHEN NOT r.succeeded THEN 'failed'
            WHEN d.name IS NOT NULL THEN 'running'
            ELSE 'lost'
       END AS state,
       r.succeeded, r.role,
       CASE WHEN date_trunc('month', r.period) >= '0' AND r.period <= '100 years'
             AND date_trunc('day', r.period) BETWEEN date_trunc('month', r.period) AND r.period THEN r.period END AS period,
       r.period_start, r.period_end
  FROM (SELECT * FROM dist_lock_run
         WHERE dist_lock_require(pg_catalog.has_table_privilege('leases'::regclass, 'SELECT'),
                                 '42501'::text, 'permission denied for view leases'::text)) AS r
       LEFT JOIN ONLY dist_lock AS d
              ON (d.name, d.token, d.owner) = (r.name, r.token, r.owner) AND d.expiry > clock_timestamp(),
       LATERAL (SELECT pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')
                       OR pg_catalog.pg_has_role(to_regrole(quote_ident(r.role::text)), 'USAGE')) AS caller (may_see);
COMMENT ON VIEW lease_runs IS 'One row for each run of a job, with its outcome.';

-- UPDATE or DELETE on a view allows LOCK TABLE, which follows the view into its tables with the rights of the view's
-- owner. In this view it goes on with the caller's rights, and fails, because roles may only read pg_cursors. So each view
-- that roles change names this one before dist_lock. The planner drops it behind "true OR", so that a query needs no right on it.
CREATE OR REPLACE VIEW dist_lock_guard WITH (security_invoker) AS SELECT FROM pg_catalog.pg_cursors WHERE false;
COMMENT ON VIEW dist_lock_guard IS 'Internal. Has no rows, and keeps roles from locking dist_lock through the views of the runs.';

-- Shows the runs of the caller's tenures, and accepts only values that the functions write. These are no constraints
-- of the table, because each row of version 1.2 must restore.
CREATE OR REPLACE VIEW dist_lock_held_run WITH (security_barrier) AS
SELECT name, key, attempt, token, owner, finished_at, succeeded, detail, period, period_start, period_end
  FROM dist_lock_run AS r
 WHERE (true OR EXISTS (TABLE dist_lock_guard))
   AND (SELECT bool_or(d.granted_to IS NULL
                       OR pg_catalog.pg_has_role(@caller@, to_regrole(quote_ident(d.granted_to)), 'USAGE')
                       OR lease_token(d.name, d.owner) = d.token) -- knows the holder after its role was renamed
          FROM ONLY dist_lock AS d WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner))
   AND octet_length(key) BETWEEN 1 AND 255 AND attempt > 0
   AND (succeeded IS NULL) = (finished_at IS NULL)
   AND (finished_at BETWEEN LEAST(started_at, clock_timestamp() - interval '1 min') AND clock_timestamp() + interval '1 min'
        AND length(detail) <= 1000
        AND period BETWEEN '1 s' AND '100 years'
        -- Huge months, days and hours of different signs can add up to a short period.
        AND date_trunc('month', period) >= '0' AND date_trunc('day', period) BETWEEN date_trunc('month', period) AND period
        AND isfinite(period_start) AND isfinite(period_end)) IS NOT FALSE
  WITH CHECK OPTION;
COMMENT ON VIEW dist_lock_held_run IS 'Internal. The runs that the caller may finish, by UPDATE.';

CREATE OR REPLACE VIEW dist_lock_new_run AS
SELECT name, key, attempt, token, owner, period, period_start, period_end FROM dist_lock_held_run;
COMMENT ON VIEW dist_lock_new_run IS 'Internal. The runs that the caller may start, by INSERT.';

CREATE OR REPLACE VIEW dist_lock_own_run WITH (security_barrier) AS
SELECT name, key FROM dist_lock_run AS r
 WHERE (true OR EXISTS (TABLE dist_lock_guard))
   AND (pg_catalog.pg_has_role(to_regrole(quote_ident(role::text)), 'USAGE')
        OR pg_catalog.has_table_privilege(tableoid, 'DELETE'))
   AND (succeeded IS NOT NULL
        OR (SELECT max(d.expiry) FROM ONLY dist_lock AS d
             WHERE (d.name, d.token, d.owner) = (r.name, r.token, r.owner)) > clock_timestamp() IS NOT TRUE);
COMMENT ON VIEW dist_lock_own_run IS 'Internal. The runs that the caller may delete: its own, unless they are running.';
