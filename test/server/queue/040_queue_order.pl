# Sessions get the lease in the order in which they began to wait. No other session overtakes them, and no
# session waits for one that has left the queue.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use IO::Select;
use Lease::Node;
use Lease::Queue;
use Lease::Sleep;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('order', max_connections => 60) };
my $look = Lease::Session->connect($node);
my $holder = Lease::Session->connect($node);
my @waiters = map { Lease::Session->connect($node) } 1 .. 20;

# Twenty sessions join the queue one after the other. Each holds the lease for a while and releases it. (The
# test checks the queue after each session, so this is slower than in production.)
{
	my $hold = $Lease::Queue::long ? 0.010 : 0;
	my $wrong = 0;
	for my $round (1 .. 50)
	{
		$holder->must(q{SELECT lease_try('order', 'holder', '1 h')});
		for my $i (0 .. $#waiters)
		{
			acquire($waiters[$i], 'order', "w$i", '1 h');
			queued($look, $i + 1);
		}
		$holder->must(q{SELECT lease_release('order', 'holder')});
		my (%token, @came);
		while (@came < @waiters)
		{
			my $ready = IO::Select->new(map { $waiters[$_]{socket} } grep { !exists $token{$_} } 0 .. $#waiters);
			$ready->can_read($Lease::Session::patience) or die 'no session gets the lease';
			for my $i (grep { !exists $token{$_} && $waiters[$_]->done } 0 .. $#waiters)
			{
				push @came, $i;
				$token{$i} = $waiters[$i]->got;
				sleep $hold if $hold;
				$waiters[$i]->must(qq{SELECT lease_release('order', 'w$i')});
			}
		}
		my @by_token = sort { $token{$a} <=> $token{$b} } 0 .. $#waiters;
		$wrong++ unless "@came" eq "@{[0 .. $#waiters]}" && "@by_token" eq "@{[0 .. $#waiters]}";
	}
	is($wrong, 0, '50 runs: 20 sessions get the lease in the order in which they began to wait');
	nothing_left($look, 'twenty waiters');
}

# The views show the queue.
{
	disable_polling($waiters[2]{pid});
	$holder->must(q{SELECT lease_try('seen', 'holder', '1 h')});
	for my $i (0 .. 4)
	{
		acquire($waiters[$i], 'seen', "w$i");
		queued($look, $i + 1);
	}
	is( $look->must(q{SELECT string_agg(pid::text, ' ' ORDER BY position) FROM lease_waiters WHERE name = 'seen' AND kind = 'acquire'}),
		join(' ', map { $_->{pid} } @waiters[ 0 .. 4 ]), 'lease_waiters: in the order of the queue');
	is($look->must(q{SELECT array_agg(position ORDER BY position), bool_and(since <= clock_timestamp() AND since > now() - interval '1 min'),
			array_agg(since ORDER BY position) = array_agg(since ORDER BY since) FROM lease_waiters WHERE name = 'seen'}),
		'{1,2,3,4,5}|t|t', 'positions and start times');
	is($look->must(q{SELECT waiters, state FROM leases WHERE name = 'seen'}), '5|held', 'leases counts them');
	is($look->must(q{SELECT DISTINCT wait_event_type FROM pg_stat_activity WHERE pid = } . $waiters[0]{pid}), 'Extension', 'the first in the queue waits for an event of the extension');

	# The holder can still extend its lease, and its own try does not join the queue.
	is($holder->must(q{SELECT lease_try('seen', 'holder', '2 h'), lease_renew('seen', 'holder', '3 h')}), 't|t', 'the holder extends the lease while others wait');
	is($holder->must(q{SELECT ttl FROM dist_lock WHERE name = 'seen'}), '03:00:00', 'the lease is extended');
	acquire($holder, 'seen', 'holder', '4 h');
	is($holder->got(5), $look->must(q{SELECT token FROM dist_lock WHERE name = 'seen'}), 'lease_acquire returns the token of the holder, without joining the queue');
	is($holder->must(q{SELECT ttl FROM dist_lock WHERE name = 'seen'}), '04:00:00', 'and extends');
	is($look->must(q{SELECT lease_try('seen', 'other', '1 h'), lease_try_any('{seen}', 'other', '1 h')}), 'f|', 'a try of another owner returns false');

	# The first session is terminated and the second one is canceled. The third one is next, at once.
	$look->must("SELECT pg_terminate_backend($waiters[0]{pid}), pg_cancel_backend($waiters[1]{pid})");
	is($waiters[0]->got, '57P01', 'the first session was terminated');
	is($waiters[1]->got, '57014', 'the wait of the second was canceled');
	is($look->must(q{SELECT lease_try('seen', 'other', '1 h')}), 'f', 'other sessions still do not overtake');
	eventually($look, "SELECT wait_event_type = 'Extension' FROM pg_stat_activity WHERE pid = $waiters[2]{pid}") or die 'the third session does not move up';
	$holder->must(q{SELECT lease_release('seen', 'holder')});
	wakes_up($waiters[2], 'the release wakes the third session');
	like($waiters[2]->got(10), qr/^\d{16}$/, 'the third session gets the lease');
	enable_polling($waiters[2]{pid});
	is($look->must(q{SELECT owner FROM dist_lock WHERE name = 'seen'}), 'w2', 'it is the owner');
	ok(!$waiters[3]->done, 'the fourth session waits');
	$look->must("SELECT pg_cancel_backend(pid) FROM lease_waiters WHERE kind = 'acquire'");
	is($waiters[$_]->got, '57014', 'cancelled') for 3, 4;
	$waiters[0] = Lease::Session->connect($node);
	nothing_left($look, 'five waiters');
}

# With the token -1, sessions of one owner get the lease one after the other.
{
	my $new = q{CALL lease_acquire('turns', 'nightly', '1 h', '1 min', -1)};
	my $first = $holder->must($new);
	for my $i (0, 1)
	{
		$waiters[$i]->send($new);
		queued($look, $i + 1);
	}
	is($holder->must(q{SELECT lease_renew('turns', 'nightly', '2 h')}), 't', 'the tenure is extended while sessions of its owner wait');
	ok(!$waiters[0]->done(0.1), 'they continue to wait');
	$holder->must(q{SELECT lease_release('turns', 'nightly')});
	my $second = $waiters[0]->got(10);
	cmp_ok($second, '>', $first, 'after the release, the first session gets a new tenure');
	ok(!$waiters[1]->done(0.1), 'the second session waits for its end');
	$holder->must(q{SELECT lease_release('turns', 'nightly')});
	cmp_ok($waiters[1]->got(10), '>', $second, 'then it gets the next tenure');
	nothing_left($look, 'sessions of one owner');
}

# The ttl counts from the grant, not from the start of the wait.
{
	my $queuing = $Lease::Queue::long ? 3 : 1.2;
	$holder->must(q{SELECT lease_try('ttl', 'holder', '1 h')});
	acquire($waiters[0], 'ttl', 'w', '1 s');
	asleep($look, $waiters[0]);
	sleep $queuing;
	my $released = $holder->must('SELECT clock_timestamp()');
	$holder->must(q{SELECT lease_release('ttl', 'holder')});
	my $token = $waiters[0]->got;
	my ($ttl, $left, $after_release) = split /\|/,
	  $waiters[0]->must("SELECT expiry - acquired_at, extract(epoch FROM expiry - clock_timestamp()), extract(epoch FROM expiry - '$released') FROM dist_lock WHERE name = 'ttl'");
	is($ttl, '00:00:01', 'a ttl of a second after more than that in the queue');
	cmp_ok($after_release, '>=', 1, "the ttl counts from the grant");
	cmp_ok($left, '<=', 1, "the expiry is not later");
	note("$left s of 1 s are left");
}

# After a thousand waits that timed out, a later session does not wait for any of them.
{
	my $rounds = 50;    # of 20 sessions
	$holder->must(q{SELECT lease_try('thousand', 'holder', '1 h')});
	my $granted = 0;
	my %round = map { $_ => 1 } 0 .. $#waiters;
	my $start = time;
	acquire($waiters[$_], 'thousand', "w$_", '1 h', '50 ms') for keys %round;
	while (%round)
	{
		IO::Select->new(map { $waiters[$_]{socket} } keys %round)->can_read($Lease::Session::patience) or die 'no answer';
		for my $i (grep { $waiters[$_]->done } keys %round)
		{
			$granted++ if $waiters[$i]->got ne '';
			if ($round{$i}++ < $rounds) { acquire($waiters[$i], 'thousand', "w$i", '1 h', '50 ms') }
			else { delete $round{$i} }
		}
	}
	is($granted, 0, 'a thousand waits of 50 ms: no session gets the lease');
	note(sprintf 'a thousand waits of 50 ms by 20 sessions: %.1f s', time - $start);
	nothing_left($look, 'a thousand waits');
	$holder->must(q{SELECT lease_release('thousand', 'holder')});
	never_sleeps($waiters[0], q{BEGIN; CALL lease_acquire('thousand', 'fresh', '1 h'); ROLLBACK}, 'the next session does not wait for those that have left');
	acquire($waiters[0], 'thousand', 'fresh', '1 h');
	like($waiters[0]->got, qr/^\d{16}$/, 'the next session gets the free lease');
	is($look->must(q{SELECT lease_token('thousand', 'fresh') IS NOT NULL}), 't', 'and holds it');
}

# Two clients try all the time beside ten waiting sessions. Their tries succeed only while no session waits.
{
	my $thief = Lease::Node::pgbench_start($node, '-c 2 -M prepared', q{SELECT lease_try('full', 'thief', '2 ms');});
	my ($wrong, $rounds) = (0, $Lease::Queue::long ? 100 : 10);
	for (1 .. $rounds)
	{
		acquire($holder, 'full', 'holder', '1 h');
		my $first = $holder->got(20);
		acquire($waiters[$_], 'full', "w$_", '1 h') for 0 .. 9;
		queued($look, 10);
		$holder->must(q{SELECT lease_release('full', 'holder')});
		my $left = 10;
		my @token;
		my $until = time + $Lease::Session::patience;
		while ($left > 0)
		{
			die "$left of ten are not granted" if time > $until;
			for my $i (grep { !$token[$_] && $waiters[$_]->done(0.001) } 0 .. 9)
			{
				$token[$i] = $waiters[$i]->got;
				$left--;
				$waiters[$i]->must("SELECT lease_release('full', 'w$i')");
			}
		}
		# A grant to these clients would have drawn a token.
		$wrong++ unless join(' ', sort { $a <=> $b } @token) eq join(' ', map { $first + $_ } 1 .. 10);
		sleep 0.01;
	}
	is($wrong, 0, "tries at full speed never overtake waiting sessions ($rounds rounds)");
	cmp_ok($look->must(q{SELECT grants FROM dist_lock WHERE name = 'full'}), '>', 11 * $rounds, 'they get the lease while no session waits');
	Lease::Node::pgbench_stop($thief, 'the tries continued all the time');
}

# The same name in another database is another lease.
{
	$look->must('CREATE DATABASE other');
	my $other = Lease::Session->connect($node, database => 'other');
	$other->must('CREATE EXTENSION lease');
	$holder->must(q{SELECT lease_try('both', 'holder', '1 h')});
	acquire($waiters[0], 'both', 'w');
	asleep($look, $waiters[0]);
	acquire($other, 'both', 'w', '1 h');
	like($other->got(5), qr/^\d{16}$/, 'another database: the lease is available');
	$other->must(q{SELECT lease_release('both', 'w')});
	ok(!$waiters[0]->done(0.1), 'a release there does not end the wait here');
	$holder->must(q{SELECT lease_release('both', 'holder')});
	like($waiters[0]->got, qr/^\d{16}$/, 'a release here does');
	$other->quit;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
