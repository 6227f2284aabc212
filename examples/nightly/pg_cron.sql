-- Nothing renews this lease, so choose a TTL longer than the report takes.
CREATE PROCEDURE nightly_report() LANGUAGE plpgsql AS $$
DECLARE
    owner text := 'pg_cron:' || gen_random_uuid();
    token bigint;
    failure text;
BEGIN
    PERFORM pg_sleep_until(lease_recovery_end());   -- after a failover
    token := lease_try_once_per('nightly-report', owner, '1 h', '1 day', 'Europe/Berlin', start => '3 h', attempts => 3);
    COMMIT;   -- so the start counts, whatever happens next
    IF token IS NULL THEN
        RETURN;
    END IF;
    BEGIN
        CALL write_report();
        PERFORM lease_run_finish('nightly-report', token);
    EXCEPTION WHEN OTHERS OR query_canceled THEN
        failure := SQLERRM;
        PERFORM lease_run_finish('nightly-report', token, false, failure);
    END;
    PERFORM lease_release('nightly-report', owner);
    COMMIT;
    IF failure IS NOT NULL THEN
        RAISE '%', failure;
    END IF;
END $$;

SELECT cron.schedule('nightly-report', '*/10 * * * *', 'CALL nightly_report()');
