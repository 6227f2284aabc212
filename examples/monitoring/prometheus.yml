# prometheus.yml
scrape_configs:
  - job_name: postgres
    static_configs:
      - targets: ['localhost:9187']
rule_files:
  - monitoring/alerts.yml
