\set n :n + 1
SELECT lease_token(:n, 'me') AS token WHERE lease_try(:n, 'me', '30 s') \gset
SELECT lease_internal.release_async(ARRAY[:n], '{me}', ARRAY[:token]::bigint[], false);
