# Shows when each alert of alerts.yml fires, and when it does not. Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: no alert while jobs take and release leases
    interval: 1m
    input_series:
      - {series: 'lease_leader{name="leader"}', values: '1x60'}
      - {series: 'lease_held{name="leader"}', values: '1x20 0 1x39'}
      - {series: 'lease_job_interval_seconds{name="job"}', values: '1800x60'}
      - {series: 'lease_acquired_timestamp_seconds{name="job"}', values: '0x29 1740x31'}
      - {series: 'lease_acquired_timestamp_seconds{name="other"}', values: '0x60'}
      - {series: 'lease_held{name="other"}', values: '0x60'}
      - {series: 'lease_acquired_total{name="job"}', values: '0+1x60'}
      - {series: 'lease_lost_total{name="job"}', values: '3x60'}
      - {series: 'lease_expired{name="job"}', values: '0 1 1 0x57'}
      - {series: 'lease_renewal_margin_seconds{name="job"}', values: '20x60'}
      - {series: 'lease_renewal_ttl_seconds{name="job"}', values: '30x60'}
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '4x60'}
      - {series: 'lease_activity_longest_seconds{kind="acquire"}', values: '900x60'}
      - {series: 'lease_activity_longest_seconds{kind="watch"}', values: '0+60x60'}
      - {series: 'lease_activity_longest_seconds{kind="fence"}', values: '60x60'}
      - {series: 'lease_activity_longest_seconds{kind="busy"}', values: '60x60'}
      - {series: 'lease_recovery_seconds', values: '0x60'}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h]) or vector(0)
        eval_time: 58m
        exp_samples: [{value: 0}]

  - name: the leader stops, and no process follows
    interval: 1m
    input_series:
      - {series: 'lease_leader{name="leader", team="ops"}', values: '1x20'}
      - {series: 'lease_held{name="leader"}', values: '1x4 0x15'}
      - {series: 'lease_held{name="other"}', values: '1x20'}
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '0x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: LeaseLeaderMissing, exp_alerts: []}
      - eval_time: 7m
        alertname: LeaseLeaderMissing
        exp_alerts:
          - exp_labels: {severity: critical, name: leader, team: ops}
            exp_annotations:
              summary: No process holds the lease leader
              description: Check that the candidates for leader are running and can reach the database.

  - name: the leader's lease and the job's lease have no row
    interval: 1m
    input_series:
      - {series: 'lease_leader{name="leader"}', values: '1x20'}
      - {series: 'lease_job_interval_seconds{name="job"}', values: '93600x20'}
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '0x20'}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="LeaseLeaderMissing", name="leader"}', value: 1}
          - {labels: '{alertname="LeaseJobMissed", name="job"}', value: 1}

  - name: a daily job does not run, and two exporters read its database
    interval: 1m
    input_series:
      - {series: 'lease_job_interval_seconds{name="job"}', values: '93600x1800'}
      - {series: 'lease_acquired_timestamp_seconds{name="job", instance="primary"}', values: '3600x1800'}
      - {series: 'lease_acquired_timestamp_seconds{name="job", instance="standby"}', values: '3600x1800'}
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '0x1800'}
    alert_rule_test:
      - {eval_time: 27h, alertname: LeaseJobMissed, exp_alerts: []}
      - eval_time: 1626m
        alertname: LeaseJobMissed
        exp_alerts:
          - exp_labels: {severity: critical, name: job}
            exp_annotations:
              summary: No process has completed the job job in the last 1d 2h 0m 0s
              description: Check the output of leasectl runs, the scheduler and the job's log. If a purge deletes the lease between two runs, raise its --older-than. If the job has stopped recording runs, purge them with --include-last.

  - name: a job that takes its lease but always fails is missed, and a job that succeeds is not
    interval: 1m
    input_series:
      - {series: 'lease_job_interval_seconds{name="fails"}', values: '600x30'}
      - {series: 'lease_job_interval_seconds{name="succeeds"}', values: '600x30'}
      - {series: 'lease_acquired_timestamp_seconds{name="fails"}', values: '0+60x30'}
      - {series: 'lease_run_success_timestamp_seconds{name="fails"}', values: '0x30'}
      - {series: 'lease_run_success_timestamp_seconds{name="succeeds"}', values: '0+60x30'}
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="LeaseJobMissed", name="fails"}', value: 1}

  - name: a run hangs
    interval: 1m
    input_series:
      - {series: 'lease_run_overdue{name="job"}', values: '0x4 1x4 0x4'}
    alert_rule_test:
      - {eval_time: 3m, alertname: LeaseRunLong, exp_alerts: []}
      - eval_time: 6m
        alertname: LeaseRunLong
        exp_alerts:
          - exp_labels: {severity: critical, name: job}
            exp_annotations:
              summary: A run of the job job has lasted for two periods
              description: No other run can start until it finishes. Find its machine with leasectl runs, stop the process there, and give the job a --timeout.
      - {eval_time: 12m, alertname: LeaseRunLong, exp_alerts: []}

  - name: the holder dies, and another process takes the lease
    interval: 1m
    input_series:
      - {series: 'lease_lost_total{name="job"}', values: '3x9 4x50'}
      - {series: 'lease_lost_total{name="other"}', values: '0x59'}
    alert_rule_test:
      - eval_time: 12m
        alertname: LeaseLost
        exp_alerts:
          - exp_labels: {severity: warning, name: job}
            exp_annotations:
              summary: A holder of the lease job died or renewed too late
              description: The lease expired and was acquired again. Find the previous holder in the last_owner column of the leases view, and check whether it made unfenced writes after the expiry.
      - {eval_time: 30m, alertname: LeaseLost, exp_alerts: []}

  - name: the holder dies, and no process takes the lease
    interval: 1m
    input_series:
      - {series: 'lease_expired{name="job"}', values: '0x4 1x20'}
    alert_rule_test:
      - {eval_time: 8m, alertname: LeaseExpired, exp_alerts: []}
      - eval_time: 11m
        alertname: LeaseExpired
        exp_alerts:
          - exp_labels: {severity: critical, name: job}
            exp_annotations:
              summary: The lease job expired, and no process has acquired it since
              description: The last holder died or did not renew the lease. Check whether its job is still running, and restart it if not. If it finished normally, make it release its lease. If it is retired, clear the lease with leasectl run NAME true.

  - name: late renewals, a long wait and open transactions
    interval: 1m
    input_series:
      - {series: 'lease_renewal_margin_seconds{name="job"}', values: '9x9'}
      - {series: 'lease_renewal_ttl_seconds{name="job"}', values: '30x9'}
      - {series: 'lease_activity_longest_seconds{kind="acquire"}', values: '901x9'}
      - {series: 'lease_activity_longest_seconds{kind="fence"}', values: '61x9'}
      - {series: 'lease_activity_longest_seconds{kind="busy"}', values: '61x9'}
    alert_rule_test:
      - eval_time: 1m
        alertname: LeaseMarginSmall
        exp_alerts:
          - exp_labels: {severity: warning, name: job}
            exp_annotations:
              summary: The holder renewed the lease job only 9s before its expiry
              description: Renew every third of the TTL, or use a longer TTL.
      - eval_time: 1m
        alertname: LeaseWaitLong
        exp_alerts:
          - exp_labels: {severity: warning, kind: acquire}
            exp_annotations:
              summary: A session has waited 15m 1s for a lease
              description: Find the lease with leasectl waiters, and the holder with leasectl ls. A waiter without a PID polls. Raise this limit if your machines wait for a job that takes longer.
      - eval_time: 1m
        alertname: LeaseFenceLong
        exp_alerts:
          - exp_labels: {severity: warning, kind: fence}
            exp_annotations:
              summary: A fenced transaction has been open for 1m 1s
              description: No other owner can acquire the lease until the transaction ends. Find its session in the lease_waiters view, and terminate it if it hangs.
      - eval_time: 1m
        alertname: LeaseBusyLong
        exp_alerts:
          - exp_labels: {severity: warning, kind: busy}
            exp_annotations:
              summary: A transaction that changed a lease has been open for 1m 1s
              description: No other owner can acquire the lease until the transaction ends. Find its session in the lease_waiters view, and terminate it if it hangs. A row without a pid is a prepared transaction.

  - name: a normal recovery period, and then a long one
    interval: 1m
    input_series:
      - {series: 'lease_recovery_seconds', values: '90 30 0 390-60x6 0x9'}
    alert_rule_test:
      - {eval_time: 0m, alertname: LeaseRecovery, exp_alerts: []}
      - {eval_time: 1m, alertname: LeaseRecovery, exp_alerts: []}
      - eval_time: 9m
        alertname: LeaseRecovery
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: After a crash or failover, no lease can be acquired for another 30s
              description: Jobs are delayed until this recovery period ends. It has lasted for five minutes, so check for repeated failovers, and whether failover_grace or recovery_grace is too long.
      - {eval_time: 10m, alertname: LeaseRecovery, exp_alerts: []}

  - name: one of the exporter's queries fails
    interval: 1m
    input_series:
      - {series: 'lease_activity_sessions{kind="acquire"}', values: '0x20'}
      - {series: 'pg_exporter_last_scrape_error', values: '0x5 1x15'}
    alert_rule_test:
      - {eval_time: 10m, alertname: LeaseFiguresMissing, exp_alerts: []}
      - eval_time: 12m
        alertname: LeaseFiguresMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Lease metrics are missing
              description: Check that postgres_exporter is running. Its log shows queries that failed.

  - name: the exporter is down, and only one alert tells so
    interval: 1m
    input_series:
      - {series: 'up', values: '0x20'}
      - {series: 'lease_leader{name="leader"}', values: '1x20'}
      - {series: 'lease_job_interval_seconds{name="job"}', values: '93600x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: LeaseFiguresMissing, exp_alerts: []}
      - eval_time: 6m
        alertname: LeaseFiguresMissing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Lease metrics are missing
              description: Check that postgres_exporter is running. Its log shows queries that failed.
      - {eval_time: 19m, alertname: LeaseLeaderMissing, exp_alerts: []}
      - {eval_time: 19m, alertname: LeaseJobMissed, exp_alerts: []}

  - name: one of several exporters is down, and its leader looks missing
    interval: 1m
    input_series:
      - {series: 'up{job="postgres", instance="healthy"}', values: '1x20'}
      - {series: 'lease_activity_sessions{job="postgres", instance="healthy"}', values: '0x20'}
      - {series: 'up{job="postgres", instance="down"}', values: '1 1 0x9 1x8'}
      - {series: 'lease_activity_sessions{job="postgres", instance="down"}', values: '0 0 stale _x9 0x8'}
      - {series: 'lease_held{job="postgres", instance="down", name="leader"}', values: '1 1 stale _x9 1x8'}
      - {series: 'up{job="postgres", instance="retired"}', values: '1 1 stale'}
      - {series: 'lease_activity_sessions{job="postgres", instance="retired"}', values: '0 0 stale'}
      - {series: 'up{job="node", instance="unrelated"}', values: '0x20'}
      - {series: 'lease_leader{name="leader"}', values: '1x20'}
    alert_rule_test:
      - {eval_time: 6m, alertname: LeaseFiguresMissing, exp_alerts: []}
      - eval_time: 8m
        alertname: LeaseFiguresMissing
        exp_alerts:
          - exp_labels: {severity: warning, job: postgres, instance: down}
            exp_annotations:
              summary: Lease metrics are missing
              description: Check that postgres_exporter is running. Its log shows queries that failed.
      - eval_time: 8m
        alertname: LeaseLeaderMissing
        exp_alerts:
          - exp_labels: {severity: critical, name: leader}
            exp_annotations:
              summary: No process holds the lease leader
              description: Check that the candidates for leader are running and can reach the database.
      - {eval_time: 13m, alertname: LeaseFiguresMissing, exp_alerts: []}
