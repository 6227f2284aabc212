\set n :n + 1
SELECT COALESCE(date_part('epoch', lease_recovery_end() - clock_timestamp()), 0) AS seconds,
       CASE WHEN lease_try(:n, 'me', '30 s') THEN lease_token(:n, 'me') END AS token \gset
SELECT lease_internal.release_async(ARRAY[:n], '{me}', ARRAY[:token]::bigint[], false);
