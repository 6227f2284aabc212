# Hundreds of sessions that wait for one lease do not slow the server down, and
# log_lock_waits does not report them. Deadlocks with a waiting session are found.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use PostgreSQL::Test::Utils;
use Test::More;

my $count = 400;
my $node = Lease::Node::make('load', max_connections => $count + 50, log_lock_waits => 'on', deadlock_timeout => '3s');
my $look = Lease::Session->connect($node);

sub log_of_waits
{
	return join "\n", grep { /still waiting|acquired \w+Lock|while waiting for lease/ } split /\n/, slurp_file($node->logfile, $_[0]);
}

# Returns the CPU time so far, in seconds.
sub on_cpu
{
	my $sum = 0;
	for my $session (@_)
	{
		my ($ran) = slurp_file("/proc/$session->{pid}/schedstat") =~ /^(\d+)/;
		$sum += $ran / 1e9;
	}
	return $sum;
}

# The time for a search for deadlocks grows with the cube of the queue's length, and the search blocks all
# other requests for locks.
SKIP:
{
	skip 'no /proc to read CPU time from', 2 unless -r "/proc/$$/schedstat";
	$look->must(q{SELECT lease_try('many', 'x', '1 h')});
	my @waiters = map { Lease::Session->connect($node) } 1 .. $count;
	$_->must(q{CALL lease_acquire('many', 'w', '1 min', '0')}) for @waiters;
	$_->must('BEGIN') for @waiters[ 0 .. $count / 2 ];
	acquire($waiters[$_], 'many', "w$_", '1 min', $_ % 2 ? undef : '1 h') for 0 .. $#waiters;
	queued($look, $count);

	my $before = on_cpu(@waiters);
	sleep 3.5;
	my $used = on_cpu(@waiters) - $before;
	# CPU time is the only trace of such a search. Sleeping sessions use under a millisecond, even on a busy machine.
	cmp_ok($used, '<', 0.2, "$count sessions that wait use no CPU after deadlock_timeout");
	note(sprintf 'they used %.3f s', $used);
	is(log_of_waits(0), '', 'log_lock_waits does not report them');
	$_->vanish for @waiters;
	$look->must("SELECT pg_terminate_backend(pid) FROM pg_locks l WHERE $Lease::Queue::ours AND pid <> pg_backend_pid()");
	nothing_left($look, 'all terminated');
}

# An uncommitted release keeps the first session in the queue waiting, and the log reports this session.
{
	my $log = -s $node->logfile;
	my ($user, $head, $watcher) = map { Lease::Session->connect($node, deadlock_timeout => '20ms') } 1 .. 3;
	$user->must(q{SELECT lease_try('open', 'x', '1 h')});
	$watcher->send(q{CALL lease_watch('open', } . $user->must(q{SELECT lease_token('open', 'x')}) . ')');
	$user->must(q{BEGIN; SELECT lease_release('open', 'x')});
	acquire($head, 'open', 'head');
	asleep($look, $head, $watcher);
	$node->wait_for_log(qr/process $head->{pid} still waiting/, $log);
	sleep 0.2;    # more than the deadlock_timeout of the watcher
	$user->must('COMMIT');
	like($head->got, qr/^\d{16}$/, 'the lease comes with the commit');
	$watcher->got;
	my $waits = log_of_waits($log);
	like($waits, qr/process $head->{pid} still waiting for RowShareLock/, 'a wait for an open release is reported');
	like($waits, qr/while waiting for lease "open"/, 'with the name of the lease');
	unlike($waits, qr/process $watcher->{pid}/, 'that of a watcher is not');
	$_->quit for $user, $head, $watcher;
}

# Each session holds what the next one needs. $user has a fence of an expired tenure, $head has its place in
# the queue, and $deep has an advisory lock that $user waits for. $deep waits last, and has to find the
# deadlock.
my ($user, $head) = map { Lease::Session->connect($node, deadlock_timeout => '1h') } 1 .. 2;
my $deep = Lease::Session->connect($node, deadlock_timeout => '20ms');
for my $kind ('xact_lock', 'lock')
{
	$user->must(q{SELECT lease_try('dead', 'x', '300 ms')});
	$user->must(q{BEGIN; SELECT lease_fence('dead', lease_token('dead', 'x'))});
	$deep->must('BEGIN') if $kind eq 'xact_lock';
	$deep->must("SELECT pg_advisory_$kind(1)");
	acquire($head, 'dead', 'head');
	eventually($look, "SELECT count(*) = 1 FROM pg_locks WHERE pid = $head->{pid} AND NOT granted") or die 'does not wait for the fence';
	$user->send('SELECT pg_advisory_lock(1)');
	asleep($look, $user);
	acquire($deep, 'dead', 'deep', '1 min', '1 min');
	is($deep->got(10), '40P01', "pg_advisory_$kind: a deadlock is found");
	$deep->must($kind eq 'lock' ? 'SELECT pg_advisory_unlock_all()' : 'ROLLBACK');
	$user->got;
	$user->must('COMMIT; SELECT pg_advisory_unlock_all()');
	like($head->got, qr/^\d{16}$/, 'and the others go on');
	$head->must(q{SELECT lease_release('dead', 'head')});
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
