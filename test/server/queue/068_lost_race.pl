# The head of a queue can lose a race after it has begun to write. It must then keep its position, but neither an XID
# nor a snapshot. ALTER SEQUENCE pauses it, because a new tenure needs a token.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('lost_race', autovacuum => 'off');
my ($look, $altering, $second) = map { Lease::Session->connect($node) } 1 .. 3;
my $event = $look->must('SHOW server_version_num') >= 170000 ? 'LeaseQueue' : 'Extension';

sub lose_race
{
	my (%race) = @_;
	my $first = Lease::Session->connect($node, default_transaction_isolation => $race{level});
	my $activity = "FROM pg_stat_activity WHERE pid = $first->{pid}";
	$look->must(q{SELECT lease_try('race', 'x', '1 h')});
	$first->send($race{call});
	queued($look, 1);
	acquire($second, 'race', 'second');
	queued($look, 2);

	$altering->must('BEGIN; ALTER SEQUENCE dist_lock_token MAXVALUE 9223372036854775807');
	$look->must($race{free});
	eventually($look, "SELECT wait_event = 'relation' $activity") or die 'does not draw a token';
	$look->must($race{take_back});
	$altering->must('ROLLBACK');
	ok(eventually($look, "SELECT wait_event = '$event' AND backend_xid IS NULL AND backend_xmin IS NULL $activity"),
		"the head sleeps in $event, without an XID or snapshot");

	$look->must(q{SELECT lease_release('race', 'x')});
	like($first->got, qr/\d{16}/, 'it is still the first to get the lease');
	$look->must(q{SELECT lease_release_all('first')});
	like($second->got, qr/\d{16}/, 'the second waiter follows');
	$look->must(q{SELECT lease_release('race', 'second')});
	return nothing_left($look, 'after the race');
}

for my $wait ('NULL', q{'1 h'})
{
	subtest "a renewal of the second of two leases, wait $wait" => \&lose_race,
	  level => 'read committed',
	  call => "CALL lease_acquire_all('{a,race}', 'first', '1 h', $wait)",
	  free => q{UPDATE dist_lock SET expiry = clock_timestamp() WHERE name = 'race'},
	  take_back => q{UPDATE dist_lock SET expiry = 'infinity' WHERE name = 'race'};
}
subtest 'a manual insert' => \&lose_race,
  level => 'repeatable read',
  call => q{CALL lease_acquire('race', 'first', '1 h')},
  free => q{DELETE FROM dist_lock WHERE name = 'race'},
  take_back => q{INSERT INTO dist_lock (name, owner, expiry, token) VALUES ('race', 'x', 'infinity', 1)};

Lease::Node::unhurt($node);
done_testing();
