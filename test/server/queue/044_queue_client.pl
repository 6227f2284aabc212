# A waiting session whose client has disconnected never gets the lease, and does not delay the sessions after
# it in the queue.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Sleep;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('client', max_connections => 50) };
my $look = Lease::Session->connect($node);

is($look->must('SHOW client_connection_check_interval'),
	'0', 'by default the server does not check its clients');

sub owner { return $look->must("SELECT coalesce(owner, '-') FROM dist_lock WHERE name = '$_[0]'") }

# Kills two psql processes with -9: the first in the queue and a later one.
for my $round (1 .. 3)
{
	$look->must(q{SELECT lease_try('ghost', 'x', '1 h')});
	my @ghosts;
	for my $i (1 .. 2)
	{
		push @ghosts,
		  IPC::Run::start([ 'psql', '-Xq', '-d', $node->connstr('postgres'), '-c', "CALL lease_acquire('ghost', 'ghost $i', '1 h')" ],
			'<', \undef, '>', \my $out, '2>', \my $err);
		queued($look, $i);
	}
	my $living = Lease::Session->connect($node);
	acquire($living, 'ghost', 'living', '1 h');
	queued($look, 3);
	disable_polling(split /\n/, $look->must('SELECT pid FROM lease_waiters'));
	$_->signal('KILL') for @ghosts;
	$_->finish for @ghosts;
	$look->must(q{SELECT lease_release('ghost', 'x')});
	wakes_up($living, "round $round: the session with a client is woken");
	$living->answer(10);
	is(owner('ghost'), 'living', "round $round: the session with a client gets the lease");
	is($look->must(q{SELECT grants FROM dist_lock WHERE name = 'ghost'}),
		2 * $round, "round $round: no session without a client has had the lease");
	$look->must(q{SELECT lease_release('ghost', 'living')});
	$living->quit;
	nothing_left($look, "round $round");
}
like(slurp_file($node->logfile), qr/FATAL:  connection to client lost/, 'the log reports the lost clients');

# The client disconnects while its session waits for an uncommitted change: a release, a grant, a fence on an
# expired lease, or a row lock.
{
	my $busy = Lease::Session->connect($node);
	my %case = (
		'open release' => [ q{SELECT lease_try('late', 'x', '1 h')}, q{SELECT lease_release('late', 'x')}, 'COMMIT' ],
		'open grant' => [ 'SELECT 1', q{SELECT lease_try('late', 'x', '1 h')}, 'ROLLBACK' ],
		'open fence' => [ q{SELECT lease_try('late', 'x', '1 h')}, q{SELECT lease_fence('late', lease_token('late', 'x'))}, 'COMMIT' ],
		'row lock' => [ q{INSERT INTO dist_lock(name, token) VALUES ('late', 1)}, q{SELECT FROM dist_lock WHERE name = 'late' FOR UPDATE}, 'COMMIT' ]);
	for my $what (sort keys %case)
	{
		my ($before, $open, $end) = @{ $case{$what} };
		my ($ghost, $living) = map { Lease::Session->connect($node) } 1 .. 2;
		$look->must(q{DELETE FROM dist_lock});
		$look->must($before);
		$busy->must("BEGIN; $open");
		$look->must(q{SELECT lease_renew('late', 'x', '1 us')}) if $what eq 'open fence';
		acquire($ghost, 'late', 'ghost');
		ok(eventually($look, "SELECT wait_event_type = 'Lock' FROM pg_stat_activity WHERE pid = $ghost->{pid}"),
			"$what: the session waits for its end");
		acquire($living, 'late', 'living');
		queued($look, 2);
		$ghost->vanish;
		$busy->must($end);
		$living->answer(10);
		is(owner('late'), 'living', "$what: the session with a client gets the lease");
		is($look->must(q{SELECT count(*) FROM dist_lock WHERE last_owner = 'ghost'}), '0', "$what: the session without a client never had it");
		$look->must(q{SELECT lease_release('late', 'living')});
		$living->quit;
	}
	nothing_left($look, 'after uncommitted changes');
}

# The client disconnects in the middle of an attempt, which a table lock holds up.
for my $call (q{lease_acquire('stalled', 'ghost', '1 h')}, q{lease_acquire_all('{stalled}', 'ghost', '1 h')})
{
	my ($ghost, $busy) = map { Lease::Session->connect($node) } 1 .. 2;
	$look->must(q{DELETE FROM dist_lock; SELECT lease_try('stalled', 'x', '1 h')});
	$ghost->send("CALL $call");
	queued($look, 1);
	$busy->must('BEGIN; LOCK TABLE dist_lock');
	ok(eventually($look, "SELECT wait_event = 'relation' FROM pg_stat_activity WHERE pid = $ghost->{pid}"), "$call: the attempt waits");
	$ghost->vanish;
	$busy->must(q{SELECT lease_release('stalled', 'x'); COMMIT});
	ok(eventually($look, "SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $ghost->{pid}"), "$call: the backend exits");
	is(owner('stalled'), '-', "$call: the lease stays available");
}

# Followers in a crash loop must not use up max_connections while the leader keeps the lease.
{
	$look->must(q{SELECT lease_try('leader', 'x', '1 h')});
	my @calls = (
		q{CALL lease_acquire('leader', 'ghost', '1 h')},
		q{CALL lease_acquire('leader', 'ghost', '1 h', '1 h')},
		q{BEGIN; CALL lease_acquire('leader', 'ghost', '1 h')},
		q{CALL lease_acquire_all('{free,leader}', 'ghost', '1 h')});
	my @living = map { Lease::Session->connect($node) } @calls;
	my @ghosts = map { Lease::Session->connect($node) } @calls;
	for my $i (0 .. $#calls)
	{
		acquire($living[$i], 'leader', "living $i", '1 h');
		queued($look, 2 * $i + 1);
		$ghosts[$i]->send($calls[$i]);
		queued($look, 2 * $i + 2);
	}
	$_->vanish for @ghosts;
	my $pids = join ',', map { $_->{pid} } @ghosts;
	ok(eventually($look, "SELECT count(*) = 0 FROM pg_stat_activity WHERE pid IN ($pids)"),
		'waiters without a client exit before they reach the front of the queue');
	for my $i (0 .. $#living)
	{
		$look->must(q{SELECT lease_release(name, owner) FROM dist_lock WHERE name = 'leader'});
		$living[$i]->answer(10);
		is(owner('leader'), "living $i", "living waiter $i has kept its position");
	}
	is($living[-1]->must('SHOW client_connection_check_interval'), '0', 'the checks end with the wait');
	$_->quit for @living;
}

# Watchers without a client end when they wake up. With client_connection_check_interval, all sessions without
# a client end at once, at any place in the queue.
{
	$look->must(q{SELECT lease_try('held', 'x', '1 h')});
	my $token = $look->must(q{SELECT lease_token('held', 'x')});
	my @watchers = map { Lease::Session->connect($node) } 1 .. 3;
	$_->send("CALL lease_watch('held', $token)") for @watchers;
	asleep($look, @watchers);
	$_->vanish for @watchers;
	nothing_left($look, 'watchers without a client');

	my @waiters = map { Lease::Session->connect($node, client_connection_check_interval => '50ms') } 1 .. 3;
	for my $i (0 .. 2)
	{
		acquire($waiters[$i], 'held', "w$i");
		queued($look, $i + 1);
	}
	my $last = Lease::Session->connect($node);
	acquire($last, 'held', 'last');
	queued($look, 4);
	$_->vanish for @waiters;
	my $start = time;
	queued($look, 1);
	cmp_ok(time - $start, '<', 2, 'with client_connection_check_interval they end at once');
	$look->must(q{SELECT lease_release('held', 'x')});
	$last->answer(10);
	is(owner('held'), 'last', 'the session with a client gets the lease');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
