SELECT lease_try_once_per('sync', 'node-a', '30 s', '1 min') AS token \gset
\if :{?token}
  -- Run the job.
  SELECT lease_run_finish('sync', :token);
  SELECT lease_release('sync', 'node-a');
\endif
