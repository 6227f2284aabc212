# The manual advises against pipelining lease_acquire_all, but a fence after it passes at every isolation level. Writing
# the first lease can take the transaction's snapshot, so the tests commit another transaction before the second.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('pipelined', autovacuum => 'off');
my ($look, $other, $caller) = map { Lease::Session->connect($node) } 1 .. 3;
$look->must(q{CREATE FUNCTION pause(timestamptz) RETURNS boolean IMMUTABLE LANGUAGE plpgsql
	AS 'BEGIN RETURN pg_advisory_xact_lock_shared(1) IS NOT NULL; END'});

my $expired = q{SELECT lease_try('a', 'old', '1 us'), lease_try('b', 'old', '1 us')};
for my $case (
	[ 'new rows', 'ALTER TABLE dist_lock ADD CHECK (pg_advisory_xact_lock_shared(1) IS NOT NULL)' ],
	[ 'expired rows and an index on expiry', "CREATE INDEX ON dist_lock (expiry) WHERE pause(expiry); $expired" ],
	[ 'expired rows and a generated column', "ALTER TABLE dist_lock ADD g boolean GENERATED ALWAYS AS (pause(expiry)) STORED; $expired" ])
{
	my ($title, $setup) = @$case;
	for my $level ('REPEATABLE READ', 'SERIALIZABLE')
	{
		$look->must("DROP EXTENSION lease; CREATE EXTENSION lease; $setup");
		$caller->must("SET default_transaction_isolation = '$level'");
		$other->must('BEGIN; SELECT pg_current_xact_id(), pg_advisory_xact_lock(1)');
		$caller->send_pipeline([q{CALL lease_acquire_all('{a,b}', 'me', '1 h')}],
			map { ["SELECT lease_fence('$_', lease_token('$_', 'me'))"] } qw(a b));
		asleep($look, $caller);
		is($other->must(q{SELECT lease_try('b', 'rival', '1 us')}), 'f', "$level, $title: no tenure can come in between");
		$other->must('COMMIT');
		is($caller->answer->{message}, '', 'both fences pass');
		is_deeply($caller->answer->{notices}, [], 'there is no warning');
	}
}

Lease::Node::unhurt($node);
done_testing();
