# Prometheus alert rules for the metrics of queries.yml. alerts_test.yml shows when each alert fires.
# Adjust the limits to your jobs, for example if they may wait for hours, or if one stops overnight.
groups:
  - name: lease
    rules:
      # These two alerts need the names of your leases: see "Monitoring" in doc/operations.md.
      # Without any metrics they stay silent, and LeaseFiguresMissing fires. If several databases use a name, they fire
      # only when all are affected. If one of several exporters stops, they fire for its leases.
      - alert: LeaseLeaderMissing
        expr: (lease_leader unless on (name) lease_held == 1) and on () lease_activity_sessions
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No process holds the lease {{ $labels.name }}"
          description: "Check that the candidates for leader are running and can reach the database."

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
          summary: "No process has completed the job {{ $labels.name }} in the last {{ $value | humanizeDuration }}"
          description: "Check the output of leasectl runs, the scheduler and the job's log. If a purge deletes the lease between two runs, raise its --older-than. If the job has stopped recording runs, purge them with --include-last."

      - alert: LeaseRunLong
        expr: lease_run_overdue == 1
        labels: {severity: critical}
        annotations:
          summary: "A run of the job {{ $labels.name }} has lasted for two periods"
          description: "No other run can start until it finishes. Find its machine with leasectl runs, stop the process there, and give the job a --timeout."

      - alert: LeaseLost
        expr: increase(lease_lost_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A holder of the lease {{ $labels.name }} died or renewed too late"
          description: "The lease expired and was acquired again. Find the previous holder in the last_owner column of the leases view, and check whether it made unfenced writes after the expiry."

      - alert: LeaseExpired
        expr: lease_expired == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The lease {{ $labels.name }} expired, and no process has acquired it since"
          description: "The last holder died or did not renew the lease. Check whether its job is still running, and restart it if not. If it finished normally, make it release its lease. If it is retired, clear the lease with leasectl run NAME true."

      - alert: LeaseMarginSmall
        expr: lease_renewal_margin_seconds < lease_renewal_ttl_seconds / 3
        labels: {severity: warning}
        annotations:
          summary: "The holder renewed the lease {{ $labels.name }} only {{ $value | humanizeDuration }} before its expiry"
          description: "Renew every third of the TTL, or use a longer TTL."

      - alert: LeaseWaitLong
        expr: lease_activity_longest_seconds{kind="acquire"} > 900
        labels: {severity: warning}
        annotations:
          summary: "A session has waited {{ $value | humanizeDuration }} for a lease"
          description: "Find the lease with leasectl waiters, and the holder with leasectl ls. A waiter without a PID polls. Raise this limit if your machines wait for a job that takes longer."

      - alert: LeaseFenceLong
        expr: lease_activity_longest_seconds{kind="fence"} > 60
        labels: {severity: warning}
        annotations:
          summary: "A fenced transaction has been open for {{ $value | humanizeDuration }}"
          description: "No other owner can acquire the lease until the transaction ends. Find its session in the lease_waiters view, and terminate it if it hangs."

      - alert: LeaseBusyLong
        expr: lease_activity_longest_seconds{kind="busy"} > 60
        labels: {severity: warning}
        annotations:
          summary: "A transaction that changed a lease has been open for {{ $value | humanizeDuration }}"
          description: "No other owner can acquire the lease until the transaction ends. Find its session in the lease_waiters view, and terminate it if it hangs. A row without a pid is a prepared transaction."

      # Every failover starts a recovery period, usually of 30 or 90 seconds, which needs no operator.
      - alert: LeaseRecovery
        expr: lease_recovery_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "After a crash or failover, no lease can be acquired for another {{ $value | humanizeDuration }}"
          description: "Jobs are delayed until this recovery period ends. It has lasted for five minutes, so check for repeated failovers, and whether failover_grace or recovery_grace is too long."

      # With several exporters, the last condition finds a target that had lease metrics within a day and now has none.
      - alert: LeaseFiguresMissing
        expr: |
          absent(lease_activity_sessions) or pg_exporter_last_scrape_error > 0
            or ((up unless on (job, instance) lease_activity_sessions)
              and on (job, instance) max_over_time(lease_activity_sessions[1d]) and on () lease_activity_sessions)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lease metrics are missing"
          description: "Check that postgres_exporter is running. Its log shows queries that failed."
