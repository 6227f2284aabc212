-- Reaches only the rare names, and keeps their last successes.
SELECT lease_run_purge(clock_timestamp() - started_at) FROM lease_runs WHERE name = 'rare 200';
