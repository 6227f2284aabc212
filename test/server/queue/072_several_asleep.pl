# Sessions that wait for several leases sleep in the queue of the lease that is in the way, and leave the others free.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('several', max_connections => 20);
my ($look, $other, @waiters) = map { Lease::Session->connect($node) } 1 .. 10;

# Each obstacle keeps the waiters from b, and returns a function that removes it.
my %obstacles = (
	'is held' => sub {
		return sub { $look->must(q{SELECT lease_release('b', 'holder')}) };
	},
	'has expired behind a fence' => sub {
		$other->must(q{BEGIN; SELECT lease_fence('b', lease_token('b', 'holder'))});
		$look->must(q{SELECT lease_renew('b', 'holder', '1 us')});
		return sub { $other->must('COMMIT') };
	},
	'waits for a stopped process' => sub {
		waiting($look, $other, q{CALL lease_acquire('b', 'stopped', '1 us')});
		kill STOP => $other->{pid};
		$look->must(q{SELECT lease_release('b', 'holder')});
		return sub { kill CONT => $other->{pid}; $other->answer };
	});

for my $case (sort keys %obstacles)
{
	$look->must(q{CALL lease_acquire_all('{a,b}', 'holder', '1 h')});
	$_->send("CALL lease_acquire_all('{a,b}', 'waiter $_->{pid}', '1 us')") for @waiters;
	queued($look, scalar @waiters);
	my $remove = $obstacles{$case}->();
	$look->must(q{SELECT lease_release('a', 'holder')});
	ok(eventually($look, "SELECT count(*) = 8 FROM lease_waiters WHERE name = 'b' AND kind = 'acquire' AND pid <> $other->{pid}"),
		"all waiters move to the queue of a lease that $case");
	asleep($look, @waiters);
	is(scalar(grep { $look->must(q{SELECT lease_try('a', 'single', '1 us')}) eq 't' } 1 .. 50),
		50, "each try gets the first lease while the second $case");
	$remove->();
	is(scalar(grep { $_->got =~ /,/ } @waiters), 8, "each waiter gets both leases in the end, though the second $case at first");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
