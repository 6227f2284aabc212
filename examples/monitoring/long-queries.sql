SELECT pid, usename, query_start, query FROM pg_stat_activity
 WHERE state = 'active' AND backend_type = 'client backend' AND query_start < clock_timestamp() - interval '5 min'
   AND (backend_xmin IS NOT NULL OR backend_xid IS NOT NULL);
