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

# A lease that expires during the wait was held until after the transaction began, which normally causes a warning.
$look->must(q{SELECT lease_release_all('me'); SELECT lease_try('b', 'old', '1 h')});
waiting($look, $caller, q{CALL lease_acquire_all('{a,b}', 'me', '1 h')});
$other->must(q{SELECT pg_advisory_lock(1); UPDATE dist_lock SET expiry = clock_timestamp() WHERE name = 'b'});
eventually($look, "SELECT wait_event = 'advisory' FROM pg_stat_activity WHERE pid = $caller->{pid}") or die 'no pause';
$other->must('SELECT pg_current_xact_id()');
$other->must('SELECT pg_advisory_unlock(1)');
like($caller->got, qr/^\{\d+,\d+\}$/, 'the call gets a lease that expires during its wait');
is_deeply($caller->answer->{notices}, [], 'there is no warning about its snapshot');

Lease::Node::unhurt($node);
done_testing();
