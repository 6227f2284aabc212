# A follower that watches a hand-over finds the note that the successor sets in the transaction of its grant.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('follower');
my ($look, $successor, $follower, $late) = map { Lease::Session->connect($node) } 1 .. 4;

# Hands a new lease over while the follower watches. Returns both tokens, with the successor's transaction open.
sub hand_over
{
	my ($name) = @_;
	my $token = $look->must("CALL lease_acquire('$name', 'old', '1 h')");
	$successor->must('BEGIN');
	waiting($look, $successor, "CALL lease_acquire('$name', 'new', '1 h')");
	waiting($look, $follower, "CALL lease_watch('$name', $token); SELECT note FROM leases WHERE name = '$name'");
	$look->must("SELECT 1/lease_hand_over('$name', 'old')::int");
	return ($token, $successor->got);
}

my $informed = 0;
for my $round (1 .. 20)
{
	my (undef, $token) = hand_over("leader $round");
	$successor->must("SELECT lease_set_note('leader $round', 'new', 'address'); COMMIT");
	$informed++ if $follower->got eq "$token\naddress";
}
is($informed, 20, 'the follower reads the address after each hand-over');

my ($old, $new) = hand_over('slow');
is($late->must("CALL lease_watch('slow', $old, '10 ms')"), $new, 'a watch whose time is up returns the current token');
is($successor->must("CALL lease_watch('slow', $old)"), $new, 'the successor does not wait for its own transaction');
waiting($look, $late, "CALL lease_watch('slow', $old)");
$successor->must('ROLLBACK');
is($late->got . ' ' . $follower->got, "$new $new\n", 'a rollback of the successor ends early and late watches');

$old = $look->must(q{CALL lease_acquire('named', 'old', '1 h')});
waiting($look, $follower, "CALL lease_watch('named', $old)");
$new = $look->must(q{SELECT lease_token('named', 'absent') WHERE lease_hand_over('named', 'old', 'absent')});
is($follower->got, $new, 'a watch does not wait for a successor that has no session');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
