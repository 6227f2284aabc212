ALTER ROLE monitor SET lease_exporter.skip_prefix = 'order-,webhook-';
