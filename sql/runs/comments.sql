-- Describes the columns of the table and the views of runs.
-- Invariant: columns of the same name have the same comment.

DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT pg_catalog.format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, meaning)
          FROM (VALUES ('name', 'Name of the lease.'),
                       ('key', 'Identifies the work that should succeed only once, such as the period of a scheduled job.'),
                       ('attempt', 'Number of the run for this key, from 1.'),
                       ('token', 'Fencing token with which the run was started.'),
                       ('owner', 'Owner that held the lease for this run.'),
                       ('role', 'Role that started the run.'),
                       ('started_at', 'Time of the start.'),
                       ('finished_at', 'Time of lease_run_finish(), or NULL.'),
                       ('succeeded', 'Outcome, or NULL if the run was not finished.'),
                       ('detail', 'Text from lease_run_finish().'),
                       ('state', 'running, succeeded, failed, or lost if the owner stopped holding the lease before an outcome was recorded.'),
                       ('period', 'Length of the period, or NULL if the run was started without one.'),
                       ('period_start', 'Beginning of the period.'),
                       ('period_end', 'End of the period. A purge keeps the run until then.')) AS c (name, meaning)
               JOIN pg_attribute ON attname = name::name
         WHERE attrelid = ANY ('{dist_lock_run, lease_runs, dist_lock_held_run, dist_lock_new_run, dist_lock_own_run}'
                               ::regclass[]::oid[])
    LOOP
        EXECUTE command;
    END LOOP;
END $$;
