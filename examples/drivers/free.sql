SELECT lease_release_all(owner) FROM leases WHERE state = 'held' AND pg_has_role(to_regrole(quote_ident(role)), 'USAGE');
SELECT lease_reopen(name) FROM leases WHERE state = 'cooling' AND pg_has_role(to_regrole(quote_ident(role)), 'USAGE');
SELECT lease_run_forget(name, key) FROM lease_runs GROUP BY name, key HAVING bool_and(pg_has_role(to_regrole(quote_ident(role)), 'USAGE'));
