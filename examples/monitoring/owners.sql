-- For a table panel. As a metric, each owner would be a new time series, which anyone who reaches the exporter could read.
SELECT name, owner, acquired_at, expiry FROM leases WHERE state = 'held' ORDER BY name;
