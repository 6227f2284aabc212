-- 100,000 leases produce 56 MB of metrics. Run this as a superuser for the exporter's role, and restart the exporter. On
-- managed PostgreSQL, add options='-c lease_exporter.skip_prefix=order-' to its connection string instead, and bypass
-- PgBouncer, which rejects that.
-- The queries still read the skipped rows, so purge them too.
ALTER ROLE monitor SET lease_exporter.skip_prefix = 'order-,webhook-';
