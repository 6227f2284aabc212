-- Schedule a separate job for each prefix, because the CALL must be sent alone.
SELECT cron.schedule('purge-orders', '* * * * *', $$CALL lease_purge_prefix('10 min', 'order-')$$);
