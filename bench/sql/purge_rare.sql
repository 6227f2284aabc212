-- Reaches only the rare names, and keeps their last successes. Without the key, the planner expects a call for each of
-- very many runs, and compiles this query.
SELECT lease_run_purge(clock_timestamp() - started_at) FROM lease_runs WHERE name = 'rare 200' AND key = '200' AND attempt = 1;
