-- The table of runs.
-- Invariant: a tenure has at most one unfinished run.

CREATE TABLE IF NOT EXISTS dist_lock_run (
    name         text COLLATE "C",
    key          text COLLATE "C",
    attempt      integer,
    token        bigint NOT NULL,
    owner        text COLLATE "C" NOT NULL,
    role         name NOT NULL DEFAULT current_user,
    started_at   timestamptz NOT NULL DEFAULT clock_timestamp(),
    finished_at  timestamptz,
    succeeded    boolean,
    detail       text,
    period       interval,
    period_start timestamptz,
    period_end   timestamptz,
    PRIMARY KEY (name, key, attempt)
);
CREATE UNIQUE INDEX IF NOT EXISTS dist_lock_run_unfinished ON dist_lock_run (name, token) WHERE succeeded IS NULL;
-- With these, lists and metrics read only recent runs, and a purge reads only old runs.
CREATE INDEX IF NOT EXISTS dist_lock_run_started ON dist_lock_run (started_at);
-- Only a query that compares started_at with a value can use this one. The planner could otherwise search it for a key.
-- PostgreSQL 19 drops this predicate, because the column is NOT NULL, so frequent lookups of a key are ordered by attempt.
-- To find the last run of a name, a query says "name = ANY (ARRAY[..]) .. ORDER BY name DESC, started_at DESC". Only this
-- index has that order. With "name = ..", the planner may walk the other index, through the runs of all names.
CREATE INDEX IF NOT EXISTS dist_lock_run_name_started ON dist_lock_run (name, started_at) WHERE started_at IS NOT NULL;
COMMENT ON TABLE dist_lock_run IS 'One row for each run of a job. Read it through the view "lease_runs".';
