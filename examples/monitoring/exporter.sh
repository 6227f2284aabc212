# Start one exporter for each database, because with two of them, --auto-discover-databases fails every scrape. A standby
# would double the dashboard's sums. Debian's service reads its options from /etc/default/prometheus-postgres-exporter.
# For a remote server, give its host and a password, and sslmode=disable if it has no TLS.
DATA_SOURCE_NAME='host=/var/run/postgresql dbname=jobs user=monitor' \
    exec prometheus-postgres-exporter --extend.query-path=monitoring/queries.yml
