CREATE PUBLICATION leases FOR TABLE dist_lock (name, owner, expiry, token, granted_to, acquired_at,
    renewed_at, ttl, grants, takeovers, min_margin, last_owner, last_end), dist_lock_note, dist_lock_run;
