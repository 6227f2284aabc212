SELECT cron.schedule('purge-orders', '* * * * *', $$CALL lease_purge_prefix('10 min', 'order-')$$);
