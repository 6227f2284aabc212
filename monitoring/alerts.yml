# Prometheus alert rules for the metrics of queries.yml. alerts_test.yml shows when each alert fires.
# Adjust the limits to your jobs.
groups:
  - name: lease
    rules:
      # These two alerts need the names of your leases: see "Monitoring" in doc/operations.md.
      # Without any metrics they stay silent, and LeaseFiguresMissing fires.
      - alert: LeaseLeaderMissing
        expr: (lease_leader unless on (name) lease_held == 1) and on () lease_activity_sessions
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No process holds the lease {{ $labels.name }}"
          description: "Check that the processes that can lead are running and try to take the lease."

      # A job that records runs needs a success. For other jobs, a grant is enough.
      - alert: LeaseJobMissed
        expr: |
          (lease_job_interval_seconds unless on (name)
            time() - (lease_run_success_timestamp_seconds or lease_acquired_timestamp_seconds)
              < on (name) group_left () lease_job_interval_seconds)
          and on () lease_activity_sessions
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No process has done the job {{ $labels.name }} in the last {{ $value | humanizeDuration }}"
          description: "Check leasectl runs, the timer and the log of the job. If a purge deletes the row of the lease between two runs, purge later."

      - alert: LeaseRunLong
        expr: lease_run_overdue == 1
        labels: {severity: critical}
        annotations:
          summary: "A run of the job {{ $labels.name }} has lasted for two periods"
          description: "No other run starts until it ends. leasectl runs names its machine. End the process there, and give the job a --timeout."

      - alert: LeaseLost
        expr: increase(lease_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A holder of the lease {{ $labels.name }} died or renewed too late"
          description: "Its tenure expired, and a new tenure has begun. The column last_owner of the view leases names this holder. Its writes without a fence may have come late."

      - alert: LeaseExpired
        expr: lease_expired == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The lease {{ $labels.name }} expired, and no process has taken it since"
          description: "The last holder died or did not renew the lease. Its job may not be running."

      - alert: LeaseMarginSmall
        expr: lease_renewal_margin_seconds < lease_renewal_ttl_seconds / 3
        labels: {severity: warning}
        annotations:
          summary: "The holder renewed the lease {{ $labels.name }} only {{ $value | humanizeDuration }} before its expiry"
          description: "Renew when a third of the ttl has passed, or use a longer ttl."

      - alert: LeaseWaitLong
        expr: lease_activity_longest_seconds{kind="acquire"} > 900
        labels: {severity: warning}
        annotations:
          summary: "A session has waited {{ $value | humanizeDuration }} for a lease"
          description: "The view lease_waiters shows the session and the lease."

      - alert: LeaseFenceLong
        expr: lease_activity_longest_seconds{kind="fence"} > 60
        labels: {severity: warning}
        annotations:
          summary: "A transaction with a fence has been open for {{ $value | humanizeDuration }}"
          description: "No other owner gets the lease until the transaction ends. The view lease_waiters shows its session."

      - alert: LeaseBusyLong
        expr: lease_activity_longest_seconds{kind="busy"} > 60
        labels: {severity: warning}
        annotations:
          summary: "A transaction has not committed its change of a lease for {{ $value | humanizeDuration }}"
          description: "No other owner gets the lease until the transaction ends. The view lease_waiters shows its session. A row without pid is a prepared transaction."

      - alert: LeaseRecovery
        expr: lease_recovery_seconds > 0
        labels: {severity: warning}
        annotations:
          summary: "The database has recovered, and grants no lease for another {{ $value | humanizeDuration }}"
          description: "A job that is due now may not run. The setting lease.recovery_grace is the length of this period."

      - alert: LeaseFiguresMissing
        expr: absent(lease_activity_sessions) or pg_exporter_last_scrape_error > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Metrics of leases are missing"
          description: "Check that postgres_exporter is running. Its log shows queries that failed."
