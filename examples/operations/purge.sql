CALL lease_purge_all('30 days');
