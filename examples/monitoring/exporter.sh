DATA_SOURCE_NAME='host=/var/run/postgresql dbname=jobs user=monitor' \
    exec prometheus-postgres-exporter --extend.query-path=monitoring/queries.yml
