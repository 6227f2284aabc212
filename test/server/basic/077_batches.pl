# lease_try_each and lease_release_each keep the rules of the single calls, in both forms. sql/batch and isolation/batch
# have the cases that need no server of their own.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use Test::More;

# Returns a query for 1, 0 or NULL for each name.
sub tries
{
	my ($names, $ttl) = @_;
	$ttl //= '1 h';
	return "SELECT array_agg(sign(t)) FROM CAST('{$names}' AS text[]) AS n, unnest(lease_try_each(n,
		array_fill('me'::text, ARRAY[cardinality(n)]), array_fill(interval '$ttl', ARRAY[cardinality(n)]))) AS t";
}

# Returns 't' if the transaction is on disk when its commit returns.
sub durable
{
	my ($session, $sql) = @_;
	$session->must("BEGIN; $sql");
	my $written = $session->must('SELECT pg_current_wal_insert_lsn()');
	$session->must('COMMIT');
	return $session->must("SELECT pg_current_wal_flush_lsn() > '$written'");
}

my $again = q{SELECT lease_release_each('{job}', '{me}', '{NULL}');} . tries('job');
my $rows_read = q{SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relname ~ '^(dist_lock|gate)'};

for my $form (qw(extension hosted))
{
	local $ENV{HOSTED} = $form eq 'hosted';
	my $node = Lease::Node::make($form, max_connections => 100, autovacuum => 'off', wal_writer_delay => '10s',
		wal_writer_flush_after => '100MB', synchronous_commit => 'off');
	my ($me, $other) = map { Lease::Session->connect($node) } 1, 2;

	is(durable($me, tries('job')), 't', "$form: the grant of a new lease is durable");
	$me->must('VACUUM ANALYZE');    # the session makes its plans for small tables
	is(durable($me, $again), 't', "$form: a grant after a release is durable");

	for ([ released => q{SELECT lease_release_each('{released}', '{me}', '{NULL}')} ], [ deleted => q{DELETE FROM dist_lock WHERE name = 'deleted'} ])
	{
		my ($name, $end) = @$_;
		$me->must(tries($name));
		acquire($other, $name, 'waiter');
		eventually($me, "SELECT waiters = 1 FROM leases WHERE name = '$name'") or die 'the session does not wait';
		$me->must("BEGIN; $end");
		is($me->must(tries("$name,beside $name")), '{0,1}', "$form: a batch leaves a $name lease to the waiting session");
		$me->must('COMMIT');
		like($other->got, qr/^\d{16}$/, "$form: the waiting session gets the $name lease");
	}

	$me->must(tries('idle', '1 us'));
	$other->must(q{BEGIN; SELECT lease_purge('0'); INSERT INTO dist_lock (name, token) VALUES ('manual', 1)});
	like($me->must(tries('idle,manual,new')), qr/^\{NULL,(0|NULL),1\}$/, "$form: a batch waits neither for a purge nor for an uncommitted row");
	$other->must('ROLLBACK');

	$me->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
	$other->must(q{SELECT lease_try('idle', 'other', '1 h')});
	is($me->must(tries('idle,later')), $ENV{HOSTED} ? '{NULL,NULL}' : '{0,1}', "$form: an old snapshot hides no holder from a batch");
	$me->must('COMMIT');

	is($me->must(tries(join ',', 1 .. 1000, 1)), '{' . join(',', (1) x 1001) . '}', "$form: one batch takes 1,000 new leases");
	is($me->must(q{SELECT count(DISTINCT token) FROM leases WHERE name ~ '^\d+$' AND state = 'held'}), 1000, "$form: each of them has its row and token");
	my $before = $me->must("BEGIN; $rows_read");
	$me->must($again);
	cmp_ok($me->must($rows_read) - $before, '<', 100, "$form: a batch reads no other leases after the table has grown");
	$me->must('COMMIT');

	is(durable($me, q{SELECT lease_release_each('{job}', '{me}', '{2 h}')}), 't', "$form: a release with a long keep is durable");
	if (!$ENV{HOSTED})    # another process may flush at the same moment, so one commit of three is enough
	{
		$me->must(q{SET lease.recovery_grace = '1 h'});
		ok((grep { durable($me, tries("a$_,b$_")) eq 'f' } 1 .. 3), 'with lease.recovery_grace, a batch does not wait for the disk');
		is(durable($me, tries('short') . ';' . tries('long', '2 h')), 't', 'one longer ttl makes the whole transaction durable');
	}

	Lease::Node::unhurt($node);
	$node->stop;
}
done_testing();
