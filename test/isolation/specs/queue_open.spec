# A session waits for a transaction that has changed the lease. Whether it gets the lease depends on the end
# of that transaction: a commit, a rollback, or a rollback to a savepoint. (Tokens start at 101 here, and show
# the order of the grants.)

setup
{
    CREATE EXTENSION lease;
    SELECT setval('dist_lock_token', 100);
    SELECT lease_try('expired', 'x', '1 us'), lease_try('held', 'x', '1 h'), lease_try('free', 'x', '1 h'), lease_release('free', 'x');
}
teardown { DROP EXTENSION lease; }

session s1
step s1_begin    { BEGIN; }
step s1_savept   { SAVEPOINT s; }
step s1_new      { SELECT lease_try('new', 'a', '1 h'); }
step s1_free     { SELECT lease_try('free', 'a', '1 h'); }
step s1_expired  { SELECT lease_try('expired', 'a', '1 h'); }
step s1_short    { SELECT lease_try('free', 'a', '1 us'); }
step s1_release  { SELECT lease_release('held', 'x'); }
step s1_keep     { SELECT lease_release('held', 'x', '1 h'); }
step s1_break    { SELECT lease_break('held'); }
step s1_lock     { SELECT name FROM dist_lock WHERE name = 'expired' FOR UPDATE; }
step s1_back     { ROLLBACK TO s; }
step s1_commit   { COMMIT; }
step s1_rollback { ROLLBACK; }
step s1_commits  { DO $$ BEGIN RAISE NOTICE 'commits'; END $$; COMMIT; }
step s1_aborts   { DO $$ BEGIN RAISE NOTICE 'aborts'; END $$; ROLLBACK; }

session s2
step s2_new      { CALL lease_acquire('new', 'b', '1 h'); }
step s2_free     { CALL lease_acquire('free', 'b', '1 h'); }
step s2_expired  { CALL lease_acquire('expired', 'b', '1 h'); }
step s2_held     { CALL lease_acquire('held', 'b', '1 h', '10 min'); }
step s2_soon     { CALL lease_acquire('held', 'b', '1 h', '1 s'); }
step s2_begin    { BEGIN; }
step s2_release  { SELECT lease_release(name, owner) FROM dist_lock WHERE owner = 'b'; }
step s2_commit   { COMMIT; }
step s2_rollback { ROLLBACK; }

session s3
step s3_new      { CALL lease_acquire('new', 'c', '1 h'); }
step s3_free     { CALL lease_acquire('free', 'c', '1 h'); }
step s3_expired  { CALL lease_acquire('expired', 'c', '1 h'); }
step s3_thief    { SELECT lease_try('new', 'thief', '1 h'), lease_try('free', 'thief', '1 h'), lease_try('expired', 'thief', '1 h'); }

session s4
step s4_rows     { SELECT name, owner, token, grants, takeovers FROM dist_lock ORDER BY name; }

# After the rollback of a grant, the first session in the queue gets the lease.
permutation s1_begin s1_new s2_new s3_thief s1_rollback s4_rows
permutation s1_begin s1_free s2_free s3_thief s1_rollback s4_rows
permutation s1_begin s1_expired s2_expired s3_thief s1_rollback s4_rows

# The same after a rollback to a savepoint, while the transaction continues.
permutation s1_begin s1_savept s1_new s2_new s1_back s4_rows s1_commit
permutation s1_begin s1_savept s1_free s2_free s1_back s4_rows s1_commit
permutation s1_begin s1_savept s1_expired s2_expired s1_back s4_rows s1_commit
permutation s1_begin s1_savept s1_lock s2_expired s1_back s4_rows s1_commit

# Two sessions wait for the transaction, in their order. The second one also waits for the first one, whose
# grant is rolled back.
permutation s1_begin s1_new s2_begin s2_new s3_new s1_rollback s2_rollback s4_rows
permutation s1_begin s1_free s2_begin s2_free s3_free s1_rollback s2_rollback s4_rows
permutation s1_begin s1_expired s2_begin s2_expired s3_expired s1_rollback s2_rollback s4_rows
permutation s1_begin s1_free s2_begin s2_free s3_free s1_rollback s2_release s2_commit s4_rows

# A tenure that has expired when its transaction commits.
permutation s1_begin s1_short s2_free s1_commit s4_rows

# An uncommitted release or break: its commit or rollback decides.
permutation s1_begin s1_release s2_held s1_commit s4_rows
permutation s1_begin s1_break s2_held s1_commit s4_rows
# The notices keep the order of the output if s2_soon times out before isolationtester has seen it wait.
permutation s1_begin s1_release s2_soon(s1_aborts notices 1) s1_aborts s4_rows
permutation s1_begin s1_keep s2_soon(s1_commits notices 1) s1_commits s4_rows

# A row that was locked manually.
permutation s1_begin s1_lock s2_begin s2_expired s3_expired s1_commit s2_rollback s4_rows
