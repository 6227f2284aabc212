# Queries for postgres_exporter, for a database with the extension "lease". doc/operations.md describes the metrics.
# The first two queries return at most one row for each lease, and the third always returns four rows.
# An SQL_ASCII database accepts names that are not valid UTF-8. One such name would hide all metrics. So the
# queries escape all bytes beyond ASCII in such a database, for example as \303\244.
# The queries leave out names that begin with a prefix in the setting lease_exporter.skip_prefix of their session. Commas separate the prefixes.

lease:
  query: |
    SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN encode(convert_to(name, 'SQL_ASCII'), 'escape') ELSE name END AS name,
           (state = 'held')::int AS held,
           (state = 'expired')::int AS expired,
           waiters,
           grants AS acquired_total,
           takeovers AS lost_total,
           extract(epoch FROM acquired_at) AS acquired_timestamp_seconds
      FROM leases
     WHERE name ^@ ANY (ARRAY(SELECT string_to_table(current_setting('lease_exporter.skip_prefix', true), ',', ''))) IS NOT TRUE
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - held: {usage: GAUGE, description: "1 if an owner holds the lease, else 0"}
    - expired: {usage: GAUGE, description: "1 if the lease has expired and nobody has acquired it since, else 0"}
    - waiters: {usage: GAUGE, description: "Number of waiters in the queue, including those that poll"}
    - acquired_total: {usage: COUNTER, description: "Number of acquisitions"}
    - lost_total: {usage: COUNTER, description: "Number of acquisitions that followed an expiry"}
    - acquired_timestamp_seconds: {usage: GAUGE, description: "Time of the last grant, in seconds since 1970"}

lease_renewal:
  query: |
    SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN encode(convert_to(name, 'SQL_ASCII'), 'escape') ELSE name END AS name,
           extract(epoch FROM min_margin) AS margin_seconds,
           extract(epoch FROM expiry - renewed_at) AS ttl_seconds
      FROM leases
     WHERE state = 'held' AND min_margin IS NOT NULL AND isfinite(expiry)
       AND name ^@ ANY (ARRAY(SELECT string_to_table(current_setting('lease_exporter.skip_prefix', true), ',', ''))) IS NOT TRUE
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - margin_seconds: {usage: GAUGE, description: "Shortest time that was left at a renewal by the current holder"}
    - ttl_seconds: {usage: GAUGE, description: "ttl of the last renewal"}

lease_activity:
  query: |
    SELECT kind,
           count(a.kind) AS sessions,
           COALESCE(extract(epoch FROM max(clock_timestamp() - COALESCE(a.since, p.oldest))), 0) AS longest_seconds
      FROM unnest(ARRAY['acquire', 'watch', 'fence', 'busy']) AS kind
      LEFT JOIN lease_waiters AS a USING (kind)
      LEFT JOIN (SELECT min(prepared) AS oldest FROM pg_prepared_xacts WHERE database = current_database()) AS p
             ON a.kind IS NOT NULL AND a.pid IS NULL
     GROUP BY kind
  metrics:
    - kind: {usage: LABEL, description: "acquire, watch, fence or busy, as in the view lease_waiters"}
    - sessions: {usage: GAUGE, description: "Number of sessions of this kind, including waiters that poll"}
    - longest_seconds: {usage: GAUGE, description: "Duration of the longest wait or open transaction of this kind, or 0. For a prepared transaction: age of the oldest one in the database"}

lease_recovery:
  query: |
    SELECT COALESCE(extract(epoch FROM lease_recovery_end() - clock_timestamp()), 0) AS seconds
  metrics:
    - seconds: {usage: GAUGE, description: "Time until the server grants leases again after a recovery, or 0"}

# The query skips from name to name in the index, and reads only the recent runs of each.
# The runs of a name do not overlap. So of those that started over an hour ago, only the last can count.
# "= ANY" and the order by name keep the planner from walking the runs of all names to find those of a rare one.
lease_run:
  query: |
    WITH RECURSIVE skipped (prefix) AS (SELECT string_to_table(current_setting('lease_exporter.skip_prefix', true), ',', '')),
    names (name) AS (
        (SELECT name FROM lease_runs WHERE name ^@ ANY (ARRAY(TABLE skipped)) IS NOT TRUE ORDER BY name LIMIT 1)
        UNION ALL
        SELECT (SELECT r.name FROM lease_runs AS r WHERE r.name > n.name AND r.name ^@ ANY (ARRAY(TABLE skipped)) IS NOT TRUE
                 ORDER BY r.name LIMIT 1)
          FROM names AS n WHERE n.name IS NOT NULL)
    SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN encode(convert_to(n.name, 'SQL_ASCII'), 'escape') ELSE n.name END AS name,
           COALESCE((SELECT extract(epoch FROM finished_at) FROM lease_runs
                      WHERE name = ANY (ARRAY[n.name]) AND started_at > '-infinity' AND succeeded
                      ORDER BY name DESC, started_at DESC LIMIT 1), 0)
               AS success_timestamp_seconds,
           ended.*, unfinished.*
      FROM names AS n,
           LATERAL (SELECT count(*) FILTER (WHERE r.succeeded) AS succeeded, count(*) FILTER (WHERE NOT r.succeeded) AS failed
                      FROM (SELECT succeeded, finished_at FROM lease_runs WHERE name = n.name AND started_at > now() - interval '1 h'
                            UNION ALL
                            (SELECT succeeded, finished_at FROM lease_runs
                              WHERE name = ANY (ARRAY[n.name]) AND started_at <= now() - interval '1 h'
                              ORDER BY name DESC, started_at DESC LIMIT 1)) AS r
                     WHERE finished_at > now() - interval '1 h') AS ended,
           LATERAL (SELECT (SELECT count(*) FROM lease_runs
                             WHERE name = n.name AND succeeded IS NULL AND state = 'lost'
                               AND token >= (SELECT token FROM lease_runs
                                              WHERE name = ANY (ARRAY[n.name]) AND started_at > now() - interval '24 h'
                                              ORDER BY name, started_at LIMIT 1)) AS lost,
                           count(*) AS running,
                           count(*) FILTER (WHERE now() - started_at >= 2 * period AND now() - started_at >= interval '1 h') AS overdue
                      FROM (SELECT state, started_at, period FROM lease_runs WHERE name = n.name AND succeeded IS NULL
                             ORDER BY token DESC LIMIT 1) AS r
                     WHERE state = 'running') AS unfinished
     WHERE n.name IS NOT NULL
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - success_timestamp_seconds: {usage: GAUGE, description: "End of the last successful run, in seconds since 1970, or 0"}
    - succeeded: {usage: GAUGE, description: "Runs that succeeded in the last hour"}
    - failed: {usage: GAUGE, description: "Runs that failed in the last hour"}
    - lost: {usage: GAUGE, description: "Runs that started in the last 24 hours, and lost their lease before recording an outcome"}
    - running: {usage: GAUGE, description: "1 during a run, else 0"}
    - overdue: {usage: GAUGE, description: "1 if a run has lasted for two periods and at least an hour, else 0"}
