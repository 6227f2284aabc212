# Names that are used once: the purge of a prefix reads only its rows and refuses no try, and doctor advises it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('prefix', autovacuum => 'off');

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns status, output and messages in one text.
sub leasectl { my @args = @_; return join '|', Lease::Ctl::run($node, @args) }

# Names the columns of a purge's answer. An error has only the first.
sub counts
{
	my ($answer) = @_;
	my ($leases, $runs) = split /\|/, $answer;
	return { leases => $leases, runs => $runs };
}

sub add_leases
{
	my ($name, $count) = @_;
	return sql("INSERT INTO dist_lock (name, token, expiry) SELECT $name, 1, now() - interval '1 h' FROM generate_series(1, $count) AS i");
}

sub add_runs
{
	my ($name, $count) = @_;
	return sql("INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded)
		SELECT $name, i, 1, i, 'a', t, t, true FROM generate_series(1, $count) AS i, CAST(now() - interval '1 h' AS timestamptz) AS t");
}

my @purge = qw(purge --prefix order- --older-than 10min);
for my $name (q{'order-' || i}, q{'job ' || i})
{
	add_leases($name, 3);
	add_runs($name, 2);
}
is(leasectl(qw(purge --prefix order- --older-than 2h)), "0|deleted 0 leases and 0 runs\n|", 'younger rows stay');
is(leasectl(@purge), "0|deleted 3 leases and 0 runs\n|", 'purge --prefix deletes leases, and keeps each last success');
is(leasectl(@purge, '--include-last'), "0|deleted 0 leases and 2 runs\n|", '--include-last deletes these, too');
is(leasectl(qw(purge --older-than 0 --prefix), $_), "0|deleted 0 leases and 0 runs\n|", "$_ is plain text") for '%', 'j_b', q{' OR true --}, '\\';
like(leasectl(qw(purge --older-than 0), @$_), qr/^64\|\|.*prefix/, substr("@$_", 0, 40) . ' is refused')
  for [ '--prefix', '' ], [qw(--prefix j job)], [qw(--prefix a --prefix j)], [ '--prefix', 'j' x 256 ];
is(sql('SELECT count(*) FROM leases FULL JOIN lease_runs USING (name)'), 3, 'other names stay');

sql('CREATE ROLE operator LOGIN');
my ($grant) = leasectl(@purge, qw(-U operator)) =~ /\A77\|\|.*can run: (GRANT [^\n]*lease_purge_batches[^\n]*)\n\z/s;
ok($grant, 'a role without the right to purge learns the GRANT');
sql($grant);
is(leasectl(@purge, qw(-U operator)), "0|deleted 0 leases and 0 runs\n|", 'that GRANT is enough');
sql('ALTER ROLE operator NOLOGIN');    # Otherwise doctor says that the hosted script cannot terminate its sessions.

sql('CREATE DATABASE old');
$node->safe_psql('old', q{CREATE EXTENSION lease VERSION '1.3'; SELECT lease_try('order-1', 'a', '1 us')});
like(leasectl(qw(-d old purge --prefix order- --older-than 0)), qr/^69\|\|.*no function lease_purge_prefix: run ALTER EXTENSION lease UPDATE$/, 'version 1.3: purge names the update');
$node->safe_psql('old', q{ALTER EXTENSION lease UPDATE TO '1.4'});
is(leasectl(qw(-d old run order-2 --once key true)), '0||', 'version 1.4: a job runs');
is(leasectl(qw(-d old purge --prefix order- --older-than 0 --include-last)), "0|deleted 2 leases and 1 run\n|", 'version 1.4: it purges');

# Returns how many rows and index entries a purge reads. A session reports its statistics when it ends.
sub rows_read
{
	my $read = q{SELECT (SELECT sum(seq_tup_read) FROM pg_stat_user_tables) + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes)};
	$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM pg_stat_activity WHERE backend_type = 'client backend'});
	my $before = sql($read);
	my $session = Lease::Session->connect($node);
	my $deleted = $session->must(q{CALL lease_purge_prefix('10 min', 'order-', false)});
	$session->end;
	return ($deleted, sql($read) - $before);
}

for my $name (q{'order' || chr(44) || i}, q{'order.' || i})    # directly before and after the prefix
{
	add_leases($name, 10_000);
	add_runs($name, 10_000);
}
for my $statistics ('no', 'outdated', 'current')
{
	sql('VACUUM ANALYZE') if $statistics eq 'outdated';
	add_leases(q{'order-' || i}, 20);
	add_runs(q{'order-' || i}, 20);
	sql('VACUUM ANALYZE') if $statistics eq 'current';
	my ($deleted, $read) = rows_read();
	is_deeply(counts($deleted), { leases => 20, runs => 20 }, "with $statistics statistics, the purge deletes its rows");
	ok($read >= 40 && $read < 1000, "and reads none of the 40,000 others ($read)");
}

# A trigger stops the purge in its second batch, which has locked its rows.
add_leases(q{'order-' || lpad(i::text, 4, '0')}, 1000);
sql(q{CREATE FUNCTION pause() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_catalog.pg_advisory_xact_lock(1); RETURN NULL; END';
	CREATE TRIGGER pause AFTER DELETE ON dist_lock FOR EACH ROW WHEN (OLD.name = 'order-0700') EXECUTE FUNCTION pause()});
my ($blocker, $purger, $taker) = map { Lease::Session->connect($node) } 1 .. 3;
$blocker->must('SELECT pg_advisory_lock(1)');
$purger->send(q{CALL lease_purge_prefix('10 min', 'order-')});
$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM pg_locks WHERE NOT granted});
is(sql(q{SELECT count(*) FROM leases WHERE name LIKE 'order-%'}), 500, 'the first batch has committed');
is($taker->must(q{SELECT lease_try('order-0001', 'a', '1 h')}), 't', 'a purged name is available meanwhile');
is($taker->must(q{SELECT lease_try('order-new', 'a', '1 h')}), 't', 'so is a new name');
$taker->must('SELECT pg_advisory_lock(2)');
$blocker->send("DO 'BEGIN PERFORM pg_advisory_lock(2), pg_sleep(0.05), pg_advisory_unlock(1); END'");
is($taker->must(q{SELECT pg_advisory_unlock(2), lease_try('order-0700', 'a', '1 h')}), 't|t', 'a try of a locked row waits for the batch, and succeeds');
is_deeply(counts($purger->got), { leases => 1000, runs => 0 }, 'the purge completes');
$blocker->got;

# These triggers stop a purge after it has read the names.
sql(qq{CREATE TRIGGER pause_first BEFORE DELETE ON $_
	WHEN (current_setting('default_transaction_isolation') = 'repeatable read') EXECUTE FUNCTION pause()}) for qw(dist_lock dist_lock_run);
$purger->must(q{SET default_transaction_isolation = 'repeatable read'});

# Returns the answer to the purge, and whether the call has succeeded meanwhile.
sub purge_beside
{
	my ($purge, $call) = @_;
	$blocker->must('SELECT pg_advisory_lock(1)');
	$purger->send("CALL $purge");
	$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM pg_locks WHERE NOT granted});
	my $has_succeeded = $taker->must("SELECT $call") eq 't';
	$blocker->must('SELECT pg_advisory_unlock(1)');
	return ($purger->got, $has_succeeded);
}

for my $purge (q{lease_purge_prefix('10 min', 'late-')}, q{lease_purge_all('10 min')})
{
	sql('TRUNCATE dist_lock, dist_lock_run');
	add_leases(q{'late-' || i}, 2);
	my ($deleted, $is_taken) = purge_beside($purge, q{lease_try('late-2', 'a', '1 h')});    # the extension has locked the row by now
	is_deeply(counts($deleted), { leases => $is_taken ? 1 : 2, runs => 0 }, "a try does not end $purge in a session whose default is REPEATABLE READ");
}
add_runs(q{'late'}, 2);
my ($deleted) = purge_beside(q{lease_purge_all('10 min', 'late', false)}, q{lease_run_forget('late', '1')});
is_deeply(counts($deleted), { leases => 0, runs => 1 }, 'nor does a call that forgets one of its keys');

is($taker->query(q{DO $$ DECLARE n bigint; BEGIN CREATE TABLE half_done (); CALL lease_purge_batches('-1 s', n); END $$}), '22023', 'a negative age is refused');
is(sql(q{SELECT to_regclass('half_done')}), '', "and that call has not committed its caller's work");
$_->quit for $blocker, $purger, $taker;

# Full pages and sorted names make a million rows cheap. Two percent of them share only the prefix "shop:".
sql(q{DROP TRIGGER pause ON dist_lock; ALTER TABLE dist_lock SET (fillfactor = 100)});
sql(q{BEGIN; TRUNCATE dist_lock, dist_lock_run;
	INSERT INTO dist_lock (name, token)
	SELECT CASE WHEN i < 1020000 THEN 'shop:job:' ELSE 'shop:order-20261227-' END || i, 1 FROM generate_series(1000001, 1999999) AS i;
	COMMIT});
sql(q{SELECT lease_try('held', 'a', '1 h')});
sql('ALTER SYSTEM SET fsync = on; SELECT pg_reload_conf()');
$node->poll_query_until('postgres', q{SELECT current_setting('fsync')::boolean});
my $healthy = leasectl('doctor');
like($healthy, qr/\A0\|(?:ok .*\n)+\|\z/, 'doctor gives no hint below a million idle leases');
sql(q{SELECT lease_release('held', 'a')});
is(leasectl('doctor'), substr($healthy, 0, -1) . "hint     purge        at least 1,000,000 leases are idle; to delete single-use names, run this every minute: "
	  . qq{leasectl purge --prefix "shop:order-" --older-than 10min\n|}, 'from a million, it adds a hint with their prefix up to the date, and keeps its status');

Lease::Node::unhurt($node);
$node->stop('immediate');
done_testing();
