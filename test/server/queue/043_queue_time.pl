# Only `wait` limits a wait, for any cause, at any place in the queue, and with any lock_timeout. A session
# takes an expired lease at its expiry.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Sleep;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('time', max_prepared_transactions => 5) };
my $look = Lease::Session->connect($node);

sub token { return $look->must("SELECT token FROM dist_lock WHERE name = '$_[0]'") }

sub expired
{
	my ($name) = @_;
	$look->must("SELECT lease_try('$name', 'x', '1 h')");
	$look->must("UPDATE dist_lock SET expiry = clock_timestamp() - interval '1 s' WHERE name = '$name'");
	return;
}

# Sessions and transactions that keep their leases for longer than the waits.
my @keepers = map { Lease::Session->connect($node) } 1 .. 6;

$look->must(q{SELECT lease_try('held', 'x', '1 h'), lease_try('cooling', 'x', '1 h')});
$look->must(q{SELECT lease_release('cooling', 'x', '2 h')});

$look->must(q{SELECT lease_try('fenced', 'x', '1 h')});
$keepers[0]->must(q{BEGIN; SELECT lease_fence('fenced', } . token('fenced') . ')');
$look->must(q{SELECT lease_renew('fenced', 'x', '1 us')});
ok(eventually($look, q{SELECT lease_token('fenced', 'x') IS NULL}), 'the lease has expired, and a fence is open');

expired('row lock');
$keepers[1]->must(q{BEGIN; SELECT FROM dist_lock WHERE name = 'row lock' FOR UPDATE});

$keepers[2]->must(q{BEGIN; SELECT lease_try('open grant', 'x', '1 ms')});

$look->must(q{SELECT lease_try('open release', 'x', '1 h')});
$keepers[3]->must(q{BEGIN; SELECT lease_release('open release', 'x')});

$keepers[4]->must(q{BEGIN; SELECT lease_try('prepared', 'x', '1 h'); PREPARE TRANSACTION 'p'});

$keepers[4]->must(q{BEGIN; INSERT INTO dist_lock(name, token) VALUES ('open insert', 1)});

# The caller holds the lease itself, but another session has locked the row.
$look->must(q{SELECT lease_try('own', 'me', '1 h')});
$keepers[5]->must(q{BEGIN; SELECT FROM dist_lock WHERE name = 'own' FOR UPDATE});

my @names = ('held', 'cooling', 'fenced', 'row lock', 'open grant', 'open release', 'prepared', 'open insert', 'own');

for my $place ('head', 'deep in the queue')
{
	my @before;
	if ($place ne 'head')
	{
		@before = map { Lease::Session->connect($node) } @names;
		acquire($before[$_], $names[$_], 'before') for 0 .. $#names;
		queued($look, scalar @before);
	}
	my %settings = (lock_timeout => '20ms', deadlock_timeout => '10ms');
	my @waiters = map { Lease::Session->connect($node, %settings) } @names;
	disable_polling(map { $_->{pid} } @waiters);
	acquire($waiters[$_], $names[$_], 'me', '1 min', '600 ms') for 0 .. $#names;
	for my $i (0 .. $#names)
	{
		wakes_up($waiters[$i], "$names[$i], $place: the session wakes at its deadline");
		my $answer = $waiters[$i]->answer(20);
		is($waiters[$i]->got, '', "$names[$i], $place: NULL, though lock_timeout is shorter");
		cmp_ok($answer->{seconds}, '>=', 0.59, "$names[$i], $place: after the wait");
		# Time is the subject here. The limit fails a call that adds a poll or a wait for a purge, which last a second.
		cmp_ok($answer->{seconds}, '<', 0.6 + 1, "$names[$i], $place: less than a second after the deadline");
		is_deeply($answer->{notices}, [], "$names[$i], $place: without a notice");
	}
	is(join(' ', map { $_->must('SHOW lock_timeout') } @waiters),
		join(' ', ('20ms') x @waiters), "$place: lock_timeout has not changed");
	is($waiters[0]->must(q{SELECT count(*) FROM pg_settings WHERE setting IS DISTINCT FROM reset_val
			AND name IN ('lock_timeout', 'deadlock_timeout', 'statement_timeout', 'synchronous_commit', 'idle_in_transaction_session_timeout')}),
		'0', "$place: other settings have not changed");
	# '0' makes one attempt and does not wait.
	for my $i (0 .. $#names)
	{
		my $call = "CALL lease_acquire('$names[$i]', 'me', '1 min', '0')";
		is($waiters[$i]->query($call), '', "$names[$i], $place: NULL at once");
		never_sleeps($waiters[$i], $call, "$names[$i], $place: a wait of 0 does not sleep");
	}
	$_->quit for @waiters;
	$look->must("SELECT pg_terminate_backend($_->{pid})") for @before;
	queued($look, 0);
}

# In a block, the lock_timeout of the session does not end the wait either. It still applies to other
# statements.
{
	my $waiter = Lease::Session->connect($node, lock_timeout => '50ms');
	$waiter->must('BEGIN');
	acquire($waiter, 'row lock', 'me', '1 min', '300 ms');
	is($waiter->got, '', 'the same in a block');
	is($waiter->query(q{SELECT 1 FROM dist_lock WHERE name = 'row lock' FOR UPDATE}),
		'55P03', 'lock_timeout applies to the next statement');
	$waiter->must('ROLLBACK');
	$waiter->quit;
}

# It does not end a wait without a limit either.
{
	my $waiter = Lease::Session->connect($node, lock_timeout => '50ms');
	acquire($waiter, 'row lock', 'me');
	$waiter->asleep;
	sleep 0.3;
	ok(!$waiter->done, 'without a limit, lock_timeout does not end the wait');
	$keepers[1]->must('COMMIT');
	like($waiter->got, qr/^\d{16}$/, 'the session gets the lease as soon as the row is free');
	$waiter->quit;
}

# An owner whose row is locked gets its token as soon as the row is free, without joining the queue.
{
	my ($queuing, $owner) = map { Lease::Session->connect($node) } 1 .. 2;
	acquire($queuing, 'own', 'other');
	asleep($look, $queuing);
	acquire($owner, 'own', 'me', '2 h', '1 min');
	asleep($look, $owner);
	$keepers[5]->must('COMMIT');
	is($owner->got, token('own'), 'the owner gets its token as soon as the row is free, before the queue');
	is($look->must(q{SELECT ttl FROM dist_lock WHERE name = 'own'}), '02:00:00', 'the lease is extended');
	ok(!$queuing->done, 'the session in the queue still waits');
	$queuing->vanish;
}
$_->quit for @keepers;
$look->must(q{ROLLBACK PREPARED 'p'});

# The holder shortens the lease.
{
	my $waiter = Lease::Session->connect($node);
	disable_polling($waiter->{pid});
	$look->must(q{SELECT lease_try('shorter', 'x', '1 h')});
	waiting($look, $waiter, q{CALL lease_acquire('shorter', 'me', '1 h')});
	$look->must(q{SELECT lease_renew('shorter', 'x', '1 us')});
	wakes_up($waiter, 'shortening a lease wakes its waiter');
	like($waiter->got, qr/^\d{16}$/, 'the waiter gets the shortened lease');
	$waiter->quit;
}

# An administrator changes the expiry manually, which wakes nobody. Time is the subject: the waiter polls every second.
{
	my $waiter = Lease::Session->connect($node);
	$look->must(q{SELECT lease_try('manual', 'x', '1 h')});
	waiting($look, $waiter, q{CALL lease_acquire('manual', 'me', '1 h')});
	$look->must(q{UPDATE dist_lock SET expiry = now() WHERE name = 'manual'});
	ok($waiter->done(2.5), 'polling finds a manual change of the expiry within 2.5 s');
	like($waiter->got, qr/^\d{16}$/, 'the waiter gets the changed lease');
	$waiter->quit;
}

# The holder has died, and a waiting session gets the lease at the expiry.
{
	my ($rounds, @late) = ($Lease::Queue::long ? 200 : 20);
	my $waiter = Lease::Session->connect($node);
	disable_polling($waiter->{pid});
	for (1 .. $rounds)
	{
		$look->must(q{SELECT lease_try('dies', 'x', '60 ms')});
		my $expiry = $look->must(q{SELECT expiry FROM dist_lock WHERE name = 'dies'});
		acquire($waiter, 'dies', 'me', '1 ms');
		wakes_up($waiter, "takeover $_: the waiter wakes at the expiry");
		$waiter->got;
		push @late, $look->must("SELECT 1000 * extract(epoch FROM acquired_at - '$expiry') FROM dist_lock WHERE name = 'dies'");
		$look->must(q{DELETE FROM dist_lock WHERE name = 'dies'});
	}
	my ($median, $worst) = (Lease::Node::median(@late), (sort { $a <=> $b } @late)[-1]);
	# Time is the subject here. A takeover needs a millisecond or two, and the median ignores stalls of the machine.
	cmp_ok($median, '<', 50, 'median of takeovers: within 50 ms of the expiry');
	note(sprintf 'taken over %.1f ms after expiry (median), %.1f ms at worst, of %d', $median, $worst, $rounds);
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
