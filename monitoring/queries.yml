# Queries for postgres_exporter, for a database with the extension "lease". doc/operations.md describes the metrics.
# The first two queries return at most one row for each lease, and the third always returns four rows.
# An SQL_ASCII database accepts names that are not valid UTF-8. One such name would hide all metrics. So the
# queries escape all bytes beyond ASCII in such a database, for example as \303\244.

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
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - held: {usage: GAUGE, description: "1 if an owner holds the lease, else 0"}
    - expired: {usage: GAUGE, description: "1 if the last tenure expired and no owner has taken the lease since, else 0"}
    - waiters: {usage: GAUGE, description: "Number of sessions in the queue"}
    - acquired_total: {usage: COUNTER, description: "Number of tenures"}
    - lost_total: {usage: COUNTER, description: "Number of tenures that followed an expired tenure"}
    - acquired_timestamp_seconds: {usage: GAUGE, description: "Time of the last grant, in seconds since 1970"}

lease_renewal:
  query: |
    SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN encode(convert_to(name, 'SQL_ASCII'), 'escape') ELSE name END AS name,
           extract(epoch FROM min_margin) AS margin_seconds,
           extract(epoch FROM expiry - renewed_at) AS ttl_seconds
      FROM leases
     WHERE state = 'held' AND min_margin IS NOT NULL AND isfinite(expiry)
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - margin_seconds: {usage: GAUGE, description: "Shortest time that was left at a renewal of the current tenure"}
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
    - sessions: {usage: GAUGE, description: "Number of sessions of this kind"}
    - longest_seconds: {usage: GAUGE, description: "Duration of the longest wait or open transaction of this kind, or 0. For a prepared transaction: age of the oldest one in the database"}

# Needs version 1.1 of the extension.
lease_recovery:
  query: |
    SELECT COALESCE(extract(epoch FROM lease_recovery_end() - clock_timestamp()), 0) AS seconds
  metrics:
    - seconds: {usage: GAUGE, description: "Time until the server grants leases again after a recovery, or 0"}

# Needs version 1.2.
lease_run:
  query: |
    SELECT CASE getdatabaseencoding() WHEN 'SQL_ASCII' THEN encode(convert_to(name, 'SQL_ASCII'), 'escape') ELSE name END AS name,
           COALESCE(extract(epoch FROM max(finished_at) FILTER (WHERE state = 'succeeded')), 0) AS success_timestamp_seconds,
           count(*) FILTER (WHERE state = 'succeeded' AND finished_at > hour_ago) AS succeeded,
           count(*) FILTER (WHERE state = 'failed' AND finished_at > hour_ago) AS failed,
           count(*) FILTER (WHERE state = 'lost' AND started_at > hour_ago - interval '23 h') AS lost,
           count(*) FILTER (WHERE state = 'running') AS running
      FROM lease_runs, (SELECT now() - interval '1 h') AS t (hour_ago)
     GROUP BY lease_runs.name
  metrics:
    - name: {usage: LABEL, description: "Name of the lease"}
    - success_timestamp_seconds: {usage: GAUGE, description: "End of the last successful run, in seconds since 1970, or 0"}
    - succeeded: {usage: GAUGE, description: "Runs that succeeded in the last hour"}
    - failed: {usage: GAUGE, description: "Runs that failed in the last hour"}
    - lost: {usage: GAUGE, description: "Runs that started in the last 24 hours, and whose tenure ended first"}
    - running: {usage: GAUGE, description: "1 during a run, else 0"}
