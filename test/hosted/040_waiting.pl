# Waiting calls get the lease in turn, leave the queue however they end, and do not delay VACUUM.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use Test::More;

$ENV{HOSTED} = 1;
my $node = Lease::Node::make('waiting');
sub session { return Lease::Session->connect($node, user => 'tenant', @_) }
my $look = session();
sub has_waiters { return eventually($look, "SELECT count(*) = $_[0] FROM lease_waiters WHERE kind = 'acquire'") }

sub join_queue
{
	my ($owner, @settings) = @_;
	my $session = acquire(session(@settings), 'job', $owner, '1 h');
	eventually($look, "SELECT count(*) = 1 FROM lease_waiters WHERE kind = 'acquire' AND pid = $session->{pid}") or die "$owner does not wait";
	return $session;
}

my $token = $look->must(q{CALL lease_acquire('job', '0', '1 h')});
my @queue = map { join_queue($_, $_ % 2 ? (default_transaction_isolation => 'serializable') : ()) } 1 .. 5;
my $watcher = session(default_transaction_read_only => 'on')->send("CALL lease_watch('job', $token)");
ok(!$watcher->done(3.5), 'a watcher waits');
is($look->must(q{SELECT pid FROM lease_waiters WHERE kind = 'acquire' ORDER BY position}), join("\n", map { $_->{pid} } @queue), 'sessions keep their places');
my $xid = $look->must('SELECT pg_current_xact_id()');
ok(eventually($look, "SELECT max(greatest(age(backend_xmin), age(backend_xid))) < age('$xid'::xid) FROM pg_stat_activity"), 'and no old snapshot or transaction ID');
for my $place (1 .. 5)
{
	is($look->must(sprintf q{SELECT lease_hand_over('job', '%d'), lease_try('job', 'late', '1 h')}, $place - 1), 't|f', 'a try does not overtake the queue');
	my $next = $queue[ $place - 1 ]->got;
	cmp_ok($next, '>', $token, "session $place has its turn");
	$token = $next;
}
is($watcher->answer->{state}, '', 'the watcher has returned');

my $first = join_queue('cancelled');
$look->must("SELECT pg_cancel_backend($first->{pid})");
is($first->got, '57014', 'a cancelled call');
ok(has_waiters(0), 'leaves the queue');
is(acquire($first, 'job', 'late', '1 h', '200 ms')->got, '', 'the time is over');
is($look->must('SELECT waiters FROM leases'), 0, 'and the call has left the queue');
join_queue('killed')->vanish;
ok(has_waiters(0), 'so does the call of a client that has disconnected');
$look->must(sprintf 'SELECT pg_terminate_backend(%d, 60000)', join_queue('terminated')->{pid});
is($look->must(q{SELECT lease_release('job', '5'), lease_try('job', 'a', '1 h')}), 't|t', 'a terminated session delays no try');

# A call in a transaction block has no place.
$first->must('BEGIN');
ok(!acquire($first, 'job', 'block', '1 h')->done(0.3), 'a call in a block waits');
my $second = join_queue('second');
$look->must(q{SELECT lease_release('job', 'a')});
cmp_ok($second->got, '>', $token, 'the queue comes first');
$look->must(q{SELECT lease_release('job', 'second')});
cmp_ok($first->got, '>', $token, 'then the call in the block');
$first->must('ROLLBACK');
is($look->must('SELECT state FROM leases'), 'free', 'which has committed nothing');

$look->must(q{SELECT lease_try('b', 'a', '1 h')});
$first->send(q{CALL lease_acquire_all('{a,b}', 'all', '1 h')});
ok(has_waiters(1), 'a call for two leases waits');
is($look->must(q{SELECT lease_try('a', 'a', '1 h'), lease_release('b', 'a')}), 't|t', 'and holds none of them');
ok(eventually($look, q{SELECT waiters = 1 FROM leases WHERE name = 'a'}), 'it changes the queue');
$look->must(q{SELECT lease_release('a', 'a')});
like($first->got, qr/^\{\d+,\d+\}$/, 'and gets both');

$first->must('SET lock_timeout = 1000');
$look->must('BEGIN; LOCK lease_internal.queue IN EXCLUSIVE MODE');
like(acquire($first, $_, 'a', '1 h')->got, qr/^\d{16}$/, "an uncontended call for '$_' does not write to the queue") for qw(job new);
$look->must('COMMIT');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
