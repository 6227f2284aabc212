# lease_try_each and lease_release_each never wait. A lease that another transaction uses gets NULL, and the others get
# their answers.

setup
{
    CREATE EXTENSION lease;
    SELECT lease_try('free', 'x', '1 h'), lease_release('free', 'x'), lease_try('held', 'b', '1 h'), lease_try('job', 'b', '1 h');
}
teardown { DROP EXTENSION lease; }

session s1
step s1_begin    { BEGIN; }
step s1_fence    { SELECT lease_fence('job', lease_token('job', 'b')); }
step s1_renew    { SELECT lease_renew('job', 'b', '1 h'); }
step s1_try      { SELECT lease_try('job', 's1', '1 h'); }
step s1_lock     { SELECT name FROM dist_lock WHERE name = 'job' FOR UPDATE; }
step s1_delete   { DELETE FROM dist_lock WHERE name = 'job'; }
step s1_insert   { INSERT INTO dist_lock (name, token) VALUES ('job', 1); }
step s1_tries    { SELECT sign(unnest(lease_try_each(ARRAY['new', 'job', 'free'], ARRAY['s1', 's1', 's1'], array_fill(interval '1 h', ARRAY[3])))) AS granted; }
step s1_commit   { COMMIT; }
step s1_rollback { ROLLBACK; }

session s2
step s2_begin    { BEGIN; }
step s2_tries    { SELECT sign(unnest(lease_try_each(ARRAY['free', 'job', 'new'], ARRAY['b', 'b', 'b'], array_fill(interval '1 h', ARRAY[3])))) AS granted; }
step s2_releases { SELECT lease_release_each(ARRAY['job', 'held'], ARRAY['b', 'b'], ARRAY[NULL, NULL]::interval[]); }
step s2_commit   { COMMIT; }

session s3
step s3_expire   { SELECT lease_renew('job', 'b', '1 us'); }
step s3_release  { SELECT lease_release('job', 'b'); }
step s3_remove   { DELETE FROM dist_lock WHERE name = 'job'; }
step s3_fence    { SELECT 'passed' AS fence, lease_fence('job', lease_token('job', 'b')); }
step s3_try      { SELECT lease_try('job', 's3', '1 h'); }
step s3_rows     { SELECT name, owner, state FROM leases ORDER BY name; }

# An open fence prevents a release and a new tenure, but no extension. The refused release delays no later fence.
permutation s1_begin s1_fence s2_begin s2_releases s3_fence s2_commit s2_tries s1_commit s2_releases s3_rows
permutation s1_begin s1_fence s3_expire s2_tries s1_commit s2_tries s3_rows
# The row of the owner's tenure is locked. The refused release keeps no gate.
permutation s1_begin s1_renew s2_begin s2_tries s2_releases s3_fence s1_commit s2_commit s3_rows
# The row of an available lease is locked, or an open transaction deletes it as a purge does. The call keeps no gate.
permutation s3_release s1_begin s1_lock s2_begin s2_tries s1_commit s3_try s2_commit s3_rows
permutation s3_release s1_begin s1_delete s2_tries s1_commit s2_tries s3_rows
# A grant is uncommitted, of a released lease or of a new one. So is a row that was inserted manually.
permutation s3_release s1_begin s1_try s2_tries s1_commit s2_tries s3_rows
permutation s3_remove s1_begin s1_try s2_tries s1_rollback s2_tries s3_rows
permutation s3_remove s1_begin s1_insert s2_tries s1_commit s2_tries s3_rows # extension only
# Two batches have the same names in opposite orders.
permutation s3_release s1_begin s2_begin s1_tries s2_tries s1_commit s2_tries s2_commit s3_rows
