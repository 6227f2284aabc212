# A row was locked manually. Tries for a new tenure return false at once. Renewals, releases and tries of the
# holder wait, within lock_timeout, and then return the correct answer.

setup
{
    CREATE EXTENSION lease;
    SELECT lease_try('k', 'a', '1 h'), lease_try('free', 'a', '1 h'), lease_release('free', 'a'),
           lease_try('expired', 'a', '1 us');
}
teardown { DROP EXTENSION lease; }

session locker
step l_begin    { BEGIN; }
step l_update   { SELECT 1 AS locked FROM dist_lock WHERE name = 'k' FOR UPDATE; }
step l_nokey    { SELECT 1 AS locked FROM dist_lock WHERE name = 'k' FOR NO KEY UPDATE; }
step l_share    { SELECT 1 AS locked FROM dist_lock WHERE name = 'k' FOR SHARE; }
step l_free     { SELECT 1 AS locked FROM dist_lock WHERE name IN ('free', 'expired') FOR UPDATE; }
step l_expire   { UPDATE dist_lock SET expiry = clock_timestamp() WHERE name = 'k'; }
step l_take     { UPDATE dist_lock SET owner = 'z', expiry = clock_timestamp() + interval '1 h' WHERE name = 'k'; }
step l_key      { UPDATE dist_lock SET name = 'moved' WHERE name = 'k'; }
step l_delete   { DELETE FROM dist_lock WHERE name = 'k'; }
step l_insert   { INSERT INTO dist_lock (name, token) VALUES ('new', 1); }
step l_gone     { DELETE FROM dist_lock WHERE name = 'free'; }
step l_sleep    { DO $$ BEGIN PERFORM pg_sleep_until((SELECT expiry + '100 ms' FROM dist_lock WHERE name = 'k')); END $$; }
step l_waiting  { SELECT count(*) AS waiting FROM pg_stat_activity WHERE datname = current_database() AND cardinality(pg_blocking_pids(pid)) > 0; }
step l_commit   { COMMIT; }
step l_rollback { ROLLBACK; }

session holder
setup           { SET client_min_messages = error; }
step h_short    { SELECT lease_renew('k', 'a', '500 ms'); }
step h_seconds  { SELECT lease_renew('k', 'a', '5 s'); }
step h_renew    { SELECT lease_renew('k', 'a', '2 h'); }
step h_all      { SELECT lease_renew_all(ARRAY['free', 'k'], 'a', '2 h'); }
step h_try      { SELECT lease_try('k', 'a', '2 h'); }
step h_any      { SELECT lease_try_any(ARRAY['k', 'other'], 'a', '2 h'); }
step h_release  { SELECT lease_release('k', 'a'); }
step h_timeout  { SET lock_timeout = '50 ms'; }
step h_longer   { SET lock_timeout = '600 ms'; }
step h_notime   { SET lock_timeout = 0; }
step h_begin    { BEGIN; }
step h_savept   { SAVEPOINT s; }
step h_back     { ROLLBACK TO s; }
step h_commit   { COMMIT; }
step h_stmt     { SET statement_timeout = '500 ms'; }
step h_nostmt   { SET statement_timeout = 0; }
step h_others   { SELECT lease_try('free', 'a', '1 h'), lease_try('expired', 'c', '1 h'), lease_try('new', 'a', '1 h'); }
step h_row      { SELECT owner, ttl, expiry > clock_timestamp() AS live FROM dist_lock WHERE name = 'k'; }

session holder2
step h2_all     { SELECT lease_renew_all(ARRAY['free', 'k'], 'a', '2 h'); }

session holder3
setup           { SET client_min_messages = error; }
step h3_release { SELECT lease_release('k', 'a'); }

session other
setup           { SET client_min_messages = error; }
step o_try      { SELECT lease_try('k', 'b', '1 h'); }
step o_share    { BEGIN; SELECT 1 AS locked FROM dist_lock WHERE name = 'k' FOR SHARE; }
step o_begin    { BEGIN; }
step o_commit   { COMMIT; }
step o_free     { SELECT lease_try('free', 'b', '1 h'), lease_try('expired', 'b', '1 h'), lease_try_any(ARRAY['free', 'expired'], 'b', '1 h'); }
step o_new      { SELECT lease_try('new', 'b', '1 h'); }
step o_gone     { SELECT lease_try('free', 'b', '1 h'); }
step o_renew    { SELECT lease_renew('k', 'b', '1 h'), lease_renew_all(ARRAY['k'], 'b', '1 h'), lease_token('k', 'b'), lease_token('k', 'a') IS NOT NULL AS held; }
step o_release  { SELECT lease_release('k', 'b'), lease_release('k', 'a', token => 1), lease_renew('k', 'a', '1 h', 1); }
step o_others   { SELECT lease_try('new', 'b', '1 h'), lease_release('new', 'b'); }

# A call that returns false in any case does not wait.
permutation l_begin l_update o_try o_renew o_release o_others l_commit
permutation l_begin l_free o_free o_others l_commit o_free

# A session whose try has failed because of the lock, and that is idle in its transaction, blocks no other
# session.
permutation o_begin l_begin l_free o_free l_commit h_others o_commit
permutation o_begin l_begin l_insert l_gone o_new o_gone l_rollback h_others o_commit # extension only

# A row that is being inserted or deleted manually.
permutation l_begin l_insert o_new o_gone l_commit o_new # extension only
permutation l_begin l_insert o_new l_rollback o_new # extension only
permutation l_begin l_gone o_gone o_new l_commit o_gone
permutation l_begin l_gone o_gone l_rollback o_gone

# Calls that can succeed wait, and then succeed.
permutation l_begin l_update h_renew o_try l_commit h_row
permutation l_begin l_nokey h_renew l_commit h_row
permutation l_begin l_share h_renew l_commit h_row
permutation l_begin l_share o_share h_renew l_commit o_commit h_row
permutation l_begin l_update h_all l_commit h_row
permutation l_begin l_update h_try l_commit h_row
permutation l_begin l_update h_any l_commit h_row
permutation l_begin l_update h_release o_try l_commit o_try

# The tenure has ended at the end of the wait. Three calls share one expiry, because it has to be far enough
# away for them to start in time on a slow machine.
permutation h_seconds l_begin l_update h2_all h3_release(h2_all) h_renew(h3_release) l_sleep l_waiting l_commit h_row
permutation l_begin l_expire h_renew l_commit h_row
permutation l_begin l_expire h_release l_commit h_row
permutation l_begin l_take h_renew l_commit h_row
permutation l_begin l_take h_release l_commit h_row
permutation l_begin l_take h_try l_commit h_row
permutation l_begin l_take h_all l_commit h_row
permutation l_begin l_delete h_renew l_commit h_row
permutation l_begin l_delete h_release l_commit h_row
permutation l_begin l_key h_renew l_commit h_row
permutation l_begin l_key h_release l_commit h_row

# The manual change is rolled back.
permutation l_begin l_take h_renew l_rollback h_row
permutation l_begin l_delete h_renew l_rollback h_row
permutation l_begin l_delete h_release l_rollback h_row
permutation l_begin l_expire h_try l_rollback h_row

# A try of the holder waits no longer than its tenure lasts. A longer wait would reach lock_timeout, and
# after a shorter one, h_row would show a live lease.
permutation h_longer h_short l_begin l_update h_try(*) h_row l_commit h_notime

# lock_timeout limits the wait and raises an error.
permutation l_begin l_update h_timeout h_renew(*) h_release(*) h_all(*) h_try(*) h_row l_commit h_notime h_renew

# statement_timeout does the same. The transaction continues from its savepoint.
permutation l_begin l_update h_stmt h_renew(*) h_release(*) h_all(*) h_try(*) h_nostmt h_row l_commit h_renew
permutation l_begin l_update h_begin h_stmt h_savept h_try(*) h_back h_release(*) h_back h_nostmt h_row l_commit h_renew h_commit h_row
permutation l_begin l_update h_begin h_timeout h_savept h_try(*) h_back h_notime h_row l_commit h_try h_commit h_row
permutation h_short l_begin l_update h_begin h_savept h_try(*) h_row l_commit h_try h_commit h_row
