# An open transaction has taken a name with the same 64-bit hash of the server as 'job'. It does not block
# 'job', and neither does any advisory lock that a user can take.

# The first name has that hash on a little-endian server, and the second on a big-endian one.
setup
{
    CREATE EXTENSION lease;
    CREATE TABLE twin AS SELECT name FROM unnest(ARRAY['btkVlgA&z0iF', 'YkRilpyQNaH1']) name
        WHERE hashtextextended(name, 0) = hashtextextended('job', 0);
}
teardown { DROP TABLE twin; DROP EXTENSION lease; }

session s1
step s1_same     { SELECT count(*) = 1 AS same_hash FROM twin; }
step s1_begin    { BEGIN; }
step s1_try      { SELECT lease_try(name, 'a', '1 h') FROM twin; }
step s1_release  { SELECT lease_release(name, 'a') FROM twin; }
step s1_user     { DO $$ BEGIN
                       PERFORM pg_advisory_xact_lock(hashtextextended('job', 0)), pg_advisory_xact_lock(hashtext('job')), pg_advisory_xact_lock(0, hashtext('job'));
                       -- Computes the number on which the gate of 'job' is based.
                       PERFORM pg_advisory_xact_lock(('x' || encode(substr(sha256('job'), 1, 8), 'hex'))::bit(64)::bigint),
                               pg_advisory_xact_lock(('x' || encode(substr(sha256('job'), 1, 4), 'hex'))::bit(32)::int, ('x' || encode(substr(sha256('job'), 5, 4), 'hex'))::bit(32)::int);
                   END $$; }
step s1_commit   { COMMIT; }

session s2
step s2_try      { SELECT lease_try('job', 'b', '1 h'); }
step s2_renew    { SELECT lease_renew('job', 'b', '1 h'), lease_token('job', 'b') IS NOT NULL AS held; }
step s2_release  { SELECT lease_release('job', 'b'); }
step s2_other    { SELECT lease_try(name, 'b', '1 h') FROM twin; }

permutation s1_same s1_begin s1_try s2_try s2_renew s2_release s2_try s2_other s1_commit
permutation s1_try s1_begin s1_release s2_try s2_renew s2_release s2_try s2_other s1_commit
permutation s1_begin s1_user s2_try s2_renew s2_release s2_try s1_commit
