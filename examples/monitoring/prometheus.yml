# prometheus.yml
scrape_configs:
  - job_name: postgres
    static_configs:
      - targets: ['localhost:9187']
rule_files:  # These paths are relative to this file.
  - lease_names.yml
  - monitoring/alerts.yml
