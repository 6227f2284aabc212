# lease_purge beside other sessions: it skips locked rows, deletes no row of a lease that was taken meanwhile,
# and blocks no other session.

setup
{
    CREATE EXTENSION lease;
    SELECT lease_try('live', 'a', '1 h'), lease_try('expired', 'a', '1 us'), lease_try('free', 'a', '1 h'), lease_release('free', 'a'), lease_try('cooling', 'a', '1 h'), lease_release('cooling', 'a', '1 h');
    CREATE TABLE tokens AS SELECT name, token FROM dist_lock;
}
teardown { DROP TABLE tokens; DROP EXTENSION lease; }

session p
step p_begin    { BEGIN; }
step p_rr       { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1 AS looked; }
step p_purge    { SELECT lease_purge('0'); }
step p_commit   { COMMIT; }
step p_rollback { ROLLBACK; }
step p_expire   { UPDATE dist_lock SET expiry = clock_timestamp() WHERE name = 'live'; }
step p_delete   { DELETE FROM dist_lock WHERE name = 'live'; }
step p_left     { SELECT name FROM dist_lock ORDER BY 1; }

session t
setup           { SET client_min_messages = error; }
step t_begin    { BEGIN; }
step t_try      { SELECT lease_try('free', 'b', '1 h'), lease_try('expired', 'b', '1 h'); }
step t_lock     { SELECT count(*) FROM (SELECT FROM dist_lock WHERE name IN ('free', 'expired') FOR KEY SHARE) l; }
step t_renew    { SELECT lease_renew('live', 'a', '2 h'), lease_token('live', 'a') IS NOT NULL AS held; }
step t_short    { SELECT lease_renew('live', 'a', '1 us'); }
step t_pass     { SELECT lease_fence('live', (SELECT token FROM tokens WHERE name = 'live')); }
step t_fence    { SELECT lease_fence('live', (SELECT token FROM tokens WHERE name = 'live')), lease_renew('live', 'a', '1 us'); }
step t_commit   { COMMIT; }
step t_rollback { ROLLBACK; }

session q
setup           { SET client_min_messages = error; }
step q_wait     { DO $$ DECLARE t bigint; BEGIN CALL lease_acquire('live', 'b', '1 h', '20 s', t); RAISE EXCEPTION 'higher: %', t > (SELECT token FROM tokens WHERE name = 'live'); END $$; }
step q_try      { SELECT lease_try('live', 'c', '1 h'); }
step q_tokens   { SELECT d.name, d.token > t.token AS higher, d.owner FROM dist_lock d JOIN tokens t USING (name) WHERE d.name IN ('free', 'expired') ORDER BY 1; }

# No other session uses the leases.
permutation p_purge p_left t_renew
# An open transaction has taken the lease. The purge skips its row, which still exists afterwards.
permutation t_begin t_try p_purge p_left t_commit p_left q_tokens
permutation t_begin t_try p_purge t_rollback p_purge p_left
# The row is locked manually or by a foreign key.
permutation t_begin t_lock p_purge t_commit p_purge p_left
# While the purge is uncommitted, a try for its rows waits for a second and returns false. After the purge,
# the try returns true, with a higher token.
permutation p_begin p_purge t_try p_commit t_try q_tokens p_left # extension only
permutation p_begin p_purge t_try p_rollback t_try q_tokens # extension only
permutation p_begin p_purge t_renew p_commit
# Leases that were taken after the snapshot of the purge stay.
permutation p_rr t_try p_purge p_commit p_left # extension only
permutation p_rr t_short p_purge p_commit p_left # extension only
# The purge skips an expired lease with an open fence.
permutation t_begin t_pass p_expire p_purge p_left t_commit p_purge p_left # extension only
# The row is deleted manually while a fence is open. No owner gets the lease until the fence ends.
permutation t_begin t_pass p_expire p_delete p_left q_try t_commit q_try # extension only
# After a fence and a renewal, the row is locked and stays.
permutation t_begin t_fence p_purge p_left q_try t_commit q_try p_left
# The row is deleted while a session waits for the lease. The session gets the lease with a higher token.
permutation t_begin t_pass p_expire q_wait p_delete p_left t_commit # extension only
