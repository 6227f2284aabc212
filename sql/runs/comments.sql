-- Describes the columns of the table and the views of runs.
-- Invariant: columns of the same name have the same comment.

DO $$
DECLARE
    command text;
BEGIN
    FOR command IN
        SELECT pg_catalog.format('COMMENT ON COLUMN %s.%I IS %L', attrelid::regclass, attname, meaning)
          FROM (VALUES ('name', 'Name of the lease.'),
                       ('key', 'The piece of work, for example the beginning of a period.'),
                       ('attempt', 'Number of the run for this key, from 1.'),
                       ('token', 'Token of the tenure in which the run started.'),
                       ('owner', 'Owner of that tenure.'),
                       ('role', 'Role that started the run.'),
                       ('started_at', 'Time of the start.'),
                       ('finished_at', 'Time of lease_run_finish(), or NULL.'),
                       ('succeeded', 'Outcome, or NULL if the run was not finished.'),
                       ('detail', 'Text from lease_run_finish().'),
                       ('state', 'running, succeeded, failed, or lost if the tenure ended first.'),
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
