# lease_break waits for open fences, while renewals of the holder continue. lock_timeout ends the wait with
# 55P03, and a cycle of waits ends with a deadlock error.

setup
{
    CREATE EXTENSION lease;
    SELECT lease_try('k', 'a', '1 h');
    UPDATE dist_lock SET token = 7;
    CREATE TABLE tokens AS SELECT name, token FROM dist_lock;
    CREATE TABLE work (id int PRIMARY KEY, v int);
    INSERT INTO work VALUES (1, 0);
    CREATE FUNCTION pass() RETURNS text LANGUAGE plpgsql AS $$ BEGIN PERFORM lease_fence('k', (SELECT t.token FROM tokens t)); RETURN 'passed'; END $$;
    CREATE VIEW uses AS SELECT substring(application_name FROM '[^/]*$') AS session, w.name, w.kind, w.position, w.since <= clock_timestamp() AS since
      FROM lease_waiters w JOIN pg_stat_activity s USING (pid) ORDER BY 1, 3;
}
teardown { DROP VIEW uses; DROP TABLE work, tokens; DROP FUNCTION pass(); DROP EXTENSION lease; }

session f
setup           { SET deadlock_timeout = '10 s'; SET lock_timeout = '20 s'; }
step f_begin    { BEGIN; }
step f_pass     { SELECT pass(); }
step f_update   { UPDATE work SET v = v + 1; }
step f_renew    { SELECT lease_renew('k', 'a', '1 h'); }
step f_again    { SELECT lease_try('k', 'a', '1 h'); }
step f_release  { SELECT lease_release('k', 'a'); }
step f_commit   { COMMIT; }
step f_rollback { ROLLBACK; }

session g
setup           { SET deadlock_timeout = '100 ms'; SET client_min_messages = error; SET lock_timeout = '20 s'; }
step g_begin    { BEGIN; }
step g_pass     { SELECT pass(); }
step g_release  { SELECT lease_release('k', 'a'); }
step g_update   { UPDATE work SET v = v + 10; }
step g_commit   { COMMIT; }
step g_rollback { ROLLBACK; }

session x
setup           { SET deadlock_timeout = '10 s'; SET client_min_messages = warning; SET lock_timeout = 0; SET statement_timeout = 0; }
step x_begin    { BEGIN; }
step x_break    { SELECT lease_break('k'); }
step x_timeout  { SET lock_timeout = '50 ms'; }
step x_notime   { SET lock_timeout = 0; }
step x_stmt     { SET statement_timeout = '500 ms'; }
step x_nostmt   { SET statement_timeout = 0; }
step x_lock     { SELECT 1 AS locked FROM dist_lock FOR UPDATE; }
step x_update   { UPDATE work SET v = v + 100; }
step x_commit   { COMMIT; }
step x_rollback { ROLLBACK; }

session h
setup           { SET client_min_messages = error; SET lock_timeout = '20 s'; }
step h_renew    { SELECT lease_renew('k', 'a', '2 h'), lease_try('k', 'a', '2 h'), lease_renew_all(ARRAY['k'], 'a', '2 h'); }
step h_lost     { SELECT lease_renew('k', 'a', '2 h'), lease_renew_all(ARRAY['k'], 'a', '2 h'), lease_token('k', 'a'); }
step h_expire   { UPDATE dist_lock SET expiry = clock_timestamp(); }
step h_release  { SELECT lease_release('k', 'a'); }
step h_try      { SELECT lease_try('k', 'b', '1 h'); }

session v
step v_uses     { SELECT * FROM uses; }
step v_row      { SELECT owner, last_end FROM dist_lock; }

# The break waits for the fence, and comes next when the fence ends. Renewals continue. New fences wait for
# the break, and are refused.
permutation f_begin f_pass x_break h_renew v_uses h_try f_update f_renew f_commit v_row h_try # extension only
permutation f_begin f_pass x_break h_renew f_rollback v_row h_try
permutation f_begin f_pass x_break g_pass(x_break) h_renew v_uses f_commit v_row # extension only
permutation f_begin f_pass g_begin g_pass x_break f_commit h_renew g_commit v_row
# The tenure has ended before the break gets the gate, so the break has nothing to end.
permutation f_begin f_pass x_break f_release f_commit v_row
# The lease expires while its holder has an open fence, and the holder takes it again. The break waits for the
# holder, not the holder for the break, and spares the new tenure.
permutation f_begin f_pass x_break h_expire f_again f_commit v_row
# Two sessions end the same tenure, and only one of them succeeds.
permutation f_begin f_pass x_break h_release(x_break) f_commit v_row

# lock_timeout or statement_timeout ends the break, which then has no effect.
permutation f_begin f_pass x_timeout x_break(*) x_notime h_renew g_pass f_commit x_break v_row
permutation f_begin f_pass x_stmt x_break(*) x_nostmt g_pass f_commit x_break v_row
permutation f_begin f_pass x_begin x_timeout x_break(*) x_rollback h_renew f_commit v_row

# Calls of the holder wait for an uncommitted break. After its rollback, it has no effect.
permutation x_begin x_break h_lost x_commit v_row
permutation x_begin x_break h_renew x_rollback v_row
permutation x_begin x_break h_try g_pass v_uses x_rollback v_row # extension only
permutation x_begin x_break h_release x_commit
# The break waits for a row that was locked manually. It does not hold the gate meanwhile, so fences continue.
permutation x_begin x_lock g_begin g_pass v_uses g_commit x_commit # extension only
permutation x_begin x_lock h_release g_pass v_uses x_commit v_row # extension only

# The holder of a fence waits for a row of the session that releases the lease. One of them gets an error, and
# the other continues.
permutation g_begin g_update f_begin f_pass f_update g_release(f_update) g_rollback f_commit v_row
# The same with a break.
permutation x_begin x_update g_begin g_pass x_break g_update(x_break) g_rollback x_commit v_row
# Two transactions of one tenure have passed the fence, and both release the lease. One of them gets an error.
permutation f_begin g_begin f_pass g_pass f_release g_release g_rollback f_commit v_row # extension only
# A transaction with a fence renews the lease while a release waits. No session waits for a row while it has
# the gate.
permutation f_begin f_pass h_release f_renew f_commit v_row
