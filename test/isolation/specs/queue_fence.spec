# An expired lease with an open fence. A waiting session waits in the lock manager until the fence ends, so
# that the server finds deadlocks. The old holder gets false and does not wait.

setup
{
    CREATE EXTENSION lease;
    SELECT setval('dist_lock_token', 100);
    SELECT lease_try('one', 'x', '1 h'), lease_try('two', 'x', '1 h');
}
teardown { DROP EXTENSION lease; }

session s1
setup            { SET deadlock_timeout = '100 s'; SET client_min_messages = error; }
step s1_fence    { BEGIN; SELECT lease_fence('one', 101); }
step s1_two      { CALL lease_acquire('two', 'a', '1 h'); }
step s1_old      { SELECT lease_renew('one', 'x', '1 h'), lease_release('one', 'x'), lease_token('one', 'x'), lease_try('one', 'x', '1 h'); }
step s1_savept   { SAVEPOINT s; }
step s1_fence2   { SELECT lease_fence('two', 102); }
step s1_back     { ROLLBACK TO s; }
step s1_commit   { COMMIT; }

session s2
setup            { SET deadlock_timeout = '10 ms'; SET client_min_messages = error; }
step s2_fence    { BEGIN; SELECT lease_fence('two', 102); }
step s2_one      { CALL lease_acquire('one', 'b', '1 h'); }
step s2_two      { CALL lease_acquire('two', 'b', '1 h'); }
step s2_soon     { CALL lease_acquire('one', 'b', '1 h', '30 s'); }
step s2_begin    { BEGIN; }
step s2_commit   { COMMIT; }
step s2_rollback { ROLLBACK; }

session s3
setup            { SET client_min_messages = error; }
step s3_expire   { UPDATE dist_lock SET expiry = clock_timestamp(); }
step s3_old      { SELECT lease_renew('one', 'x', '1 h'), lease_release('one', 'x'), lease_token('one', 'x'), lease_try('one', 'x', '1 h'); }
step s3_one      { CALL lease_acquire('one', 'c', '1 h'); }
step s3_break    { SELECT lease_break('one'); }
step s3_who      { SELECT name, kind, position FROM lease_waiters ORDER BY kind, position; }
step s3_rows     { SELECT name, owner, token, grants, takeovers FROM dist_lock ORDER BY name; }

session s4
setup            { SET lock_timeout = '2 s'; }
step s4_renew    { BEGIN; UPDATE dist_lock SET expiry = now() + '1 min' WHERE name = 'one'; SELECT lease_renew('one', 'x', '1 h'); }
step s4_goes_on  { COMMIT; SELECT lease_fence('one', 101); SELECT lease_renew('one', 'x', '1 us'); }

permutation s1_fence s3_expire s2_one s3_old s1_old s1_commit s3_rows
permutation s1_fence s3_expire s3_break s1_commit s3_rows
permutation s1_fence s3_expire s2_one s3_who s1_commit
permutation s1_fence s3_expire s2_begin s2_one s3_one s1_commit s2_rollback s3_rows
permutation s1_fence s3_expire s2_soon s1_commit s3_rows

# A fence that was rolled back to a savepoint.
permutation s1_fence s1_savept s1_fence2 s3_expire s2_two s1_back s3_rows s1_commit

# Each of two sessions has a fence and wants the lease of the other.
permutation s1_fence s2_fence s3_expire s1_two(s2_one) s2_one(*) s1_commit s2_commit s3_rows

# A renewal is uncommitted at the expiry, and commits after it. The holder keeps the lease. Its next fence
# does not wait for sessions that queued before the commit.
# The UPDATE in s4_renew produces that state without a race against the expiry. s4_goes_on finally lets the
# lease expire, because isolationtester cannot see that a session waits for a held lease.
permutation s1_fence s3_expire s4_renew s2_soon s4_goes_on s1_commit
