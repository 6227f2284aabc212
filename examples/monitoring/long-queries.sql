-- Finds long queries, but not harmless waiters. With the hosted script, use xact_start instead of query_start.
-- Alternatively, give your jobs their own role, and exclude it from the watchdog and from log_min_duration_statement.
-- log_lock_waits reports only the first waiter, and only behind an open transaction. Before PostgreSQL 17,
-- pg_stat_statements keeps an entry for every distinct CALL, so pass parameters, or run track-utility.sql.
SELECT pid, usename, query_start, query FROM pg_stat_activity
 WHERE state = 'active' AND backend_type = 'client backend' AND query_start < clock_timestamp() - interval '5 min'
   AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL);
