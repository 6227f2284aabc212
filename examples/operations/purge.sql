CALL lease_purge_batches('30 days');
