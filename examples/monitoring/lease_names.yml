# lease_names.yml
groups:
  - name: lease_names
    rules:
      - record: lease_leader                  # a process must always hold this lease
        expr: 1
        labels: {name: scheduler}
      - record: lease_job_interval_seconds    # this job must succeed at least every 26 hours, as the longest day has 25
        expr: 26 * 3600
        labels: {name: nightly-report}
