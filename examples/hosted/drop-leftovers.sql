-- Drops what a newer hosted script leaves behind when a dump of version 1.3 is restored over it.
DROP VIEW dist_lock_guard;
DROP ROUTINE dist_lock_is_related, dist_lock_overdue, dist_lock_overlap, dist_lock_period_of,
    dist_lock_purge_keys, dist_lock_purge_leases, lease_purge_prefix(interval, text, boolean, bigint, bigint);
