ALTER SEQUENCE dist_lock_recovery RESTART;
