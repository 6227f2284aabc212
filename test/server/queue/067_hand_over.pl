# lease_hand_over gives a lease to the first session in its queue. At no moment is the lease free, and the holder
# keeps it if no session can accept it. `make test-hosted` runs this test, too.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Sleep;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('over') };
sub session { return Lease::Session->connect($node, @_) }
my $look = session();
my @nodes = map { session() } 0 .. 2;
my ($old, $new, $third) = @nodes;

sub until_queued { eventually($look, "SELECT count(*) = $_[0] FROM lease_waiters WHERE kind = 'acquire'") or die "not $_[0] sessions wait"; return }
sub hold { return $old->must("CALL lease_acquire('$_[0]', 'old', '1 h')") }
sub hand_over { return $old->must("SELECT lease_hand_over('$_[0]', 'old')") }
sub cancel { $look->must("SELECT pg_cancel_backend($_[0]{pid})"); return $_[0]->got(10) }
sub shown { return $look->must("SELECT $_[1] FROM leases WHERE name = '$_[0]'") }

# A process that is stopped outside of its sleep could hold a lock of the server.
sub stop_in_sleep
{
	my ($pid) = @_;
	for (1 .. 100)
	{
		kill STOP => $pid;
		$look->send("SELECT wait_event_type IN ('Extension', 'Timeout') FROM pg_stat_activity WHERE pid = $pid");
		my $has_answer = $look->done(2);
		return if $has_answer && $look->got eq 't';
		kill CONT => $pid;
		$look->answer if !$has_answer;
		sleep 0.01;
	}
	die 'the session does not sleep';
}

# Three nodes pass the lease around, while others try and look all the time. A free lease would end their client.
{
	my $rounds = $Lease::Queue::long ? 2000 : 150;
	my $token = $nodes[0]->must(q{CALL lease_acquire('leader', 'node 0', '1 h')});
	my $thieves = Lease::Node::pgbench_start($node, '-c 3 -M prepared',
		q{SELECT 1 / (NOT lease_try('leader', 'thief ' || :client_id, '1 h'))::int;
SELECT 1 / (lease_try_all('{free,leader}', 'thief ' || :client_id, '1 h') IS NULL)::int;
SELECT 1 / count(*) FROM dist_lock WHERE name = 'leader' AND owner IS NOT NULL AND expiry > clock_timestamp();
});
	my $wrong = 0;
	for my $round (1 .. $rounds)
	{
		my ($from, $to) = (($round - 1) % 3, $round % 3);
		acquire($nodes[$to], 'leader', "node $to", '1 h');
		until_queued(1);
		my $done = $nodes[$from]->must("SELECT lease_hand_over('leader', 'node $from')");
		my $next = $nodes[$to]->got(10);
		$wrong++ unless $done eq 't' && $next =~ /^\d+$/ && $next > $token;
		$token = $next;
	}
	is($wrong, 0, "$rounds hand-overs: the waiting session gets the lease each time");
	is($look->must(q{SELECT grants FROM dist_lock WHERE name = 'leader'}), $rounds + 1, 'and no other session in between');
	Lease::Node::pgbench_stop($thieves, 'others tried all the time');
	$look->must(q{SELECT lease_release_all(owner) FROM leases WHERE state = 'held'});
}

# The call waits for an open fence. Meanwhile the only waiting session gives up, so the holder keeps the lease.
{
	my $token = hold('job');
	$third->must("BEGIN; SELECT lease_fence('job', $token)");
	acquire($new, 'job', 'new', '1 h');
	until_queued(1);
	waiting($look, $old, q{SELECT lease_hand_over('job', 'old')});
	is(cancel($new), '57014', 'the waiting session gives up');
	$third->must('COMMIT');
	is($old->got(10), 'f', 'the lease is not handed over');
	is_deeply($old->answer->{notices}, ['WARNING: lease "job" was not handed over'], 'a warning tells so');
	is($old->must(q{SELECT lease_token('job', 'old')}), $token, 'the holder keeps its tenure');

	# The hand-over is rolled back, and then repeated.
	acquire($new, 'job', 'new', '1 h');
	until_queued(1);
	$old->must(q{BEGIN; SELECT 1 / lease_hand_over('job', 'old')::int; ROLLBACK});
	ok(!$new->done(0.2), 'after a rollback, the session still waits');
	is(hand_over('job'), 't', 'the holder hands the lease over');
	cmp_ok($new->got(10), '>', $token, 'with a higher token');
	$new->must(q{SELECT lease_release('job', 'new')});
}

# The successor holds the lease before its session has run again.
{
	$look->must('CREATE ROLE successor LOGIN');
	my $token = hold('stopped');
	my $owner = "it's " . 'x' x 250;
	my $session = acquire(session(user => 'successor'), 'stopped', $owner, '2 h');
	until_queued(1);
	$third->send("CALL lease_watch('stopped', $token)");
	stop_in_sleep($session->{pid});
	is(hand_over('stopped'), 't', 'a hand-over to a stopped session');
	is(shown('stopped', 'state, owner, role, expiry - acquired_at'), "held|$owner|successor|00:00:10", 'its owner and role have 10 s to accept');
	my $watched = $third->got;
	kill CONT => $session->{pid};
	is($session->got, $watched, 'a watcher has got its token');
	is(shown('stopped', 'expiry - renewed_at, grants, takeovers, min_margin, last_owner, last_end'),
		'02:00:00|2|0||old|released', 'the tenure then has the ttl of the call, and no late renewal');
}

# Two sessions of one owner ask for a new tenure each.
{
	my $token = hold('same');
	for my $place (1, 2)
	{
		$nodes[$place]->send(q{CALL lease_acquire('same', 'old', '1 h', token => -1)});
		until_queued($place);
	}
	hand_over('same');
	cmp_ok($new->got, '>', $token, 'a call for a new tenure accepts a hand-over');
	ok(!$third->done(0.3), 'the second call does not accept the same tenure');
	is($new->must(q{CALL lease_acquire('same', 'old', '1 h', '50 ms', -1)}), '', 'nor does a later call of the same session');
	hand_over('same');
	is($third->got, shown('same', 'token'), 'the second call gets the next tenure');
	is(shown('same', 'grants, takeovers'), '3|0', 'no tenure has expired');
}

# Sends $end shortly after the time of the waiting call has ended, in the transaction of a hand-over. Returns the name of
# the lease. Repeats this if the machine has stalled.
sub hand_over_past_deadline
{
	my ($end) = @_;
	for my $name (map { "$end $_" } 1 .. 5)
	{
		hold($name);
		my $deadline = time + 1;
		acquire($new, $name, 'new', '1 h', '1 s');
		eventually($look, "SELECT waiters = 1 FROM leases WHERE name = '$name'", 1);
		my $done = $old->must("BEGIN; SELECT lease_hand_over('$name', 'old')");
		$old->must("SELECT pg_sleep_until(to_timestamp($deadline + 0.2)); $end");
		return $name if $done eq 't' && time < $deadline + 0.9;
		$old->must('ROLLBACK');
		$new->got;
	}
	die 'no hand-over came in time';
}

for my $case ([ COMMIT => 'new', qr/^\d+$/ ], [ ROLLBACK => 'old', qr/^$/ ], [ 'SELECT 1' => 'old', qr/^$/ ])
{
	my ($end, $owner, $result) = @$case;
	my $name = hand_over_past_deadline($end);
	like($new->got, $result, "$end after the deadline: the call returns");
	is(shown($name, 'state, owner'), "held|$owner", "and the $owner owner holds the lease");
}
$old->must('ROLLBACK');

# The chosen session is cancelled before the commit. So its tenure expires.
{
	my $token = hold('gone');
	acquire($new, 'gone', 'new', '1 s');
	until_queued(1);
	acquire($third, 'gone', 'third', '1 h');
	until_queued(2);
	$old->must(q{BEGIN; SELECT 1 / lease_hand_over('gone', 'old')::int});
	is(cancel($new), '57014', 'a cancelled session does not wait for the commit');
	is($old->must(q{SELECT expiry - acquired_at FROM leases WHERE name = 'gone'; COMMIT}), '00:00:01', 'its tenure is not longer than its ttl');
	cmp_ok($third->got, '>', $token, 'then the next session has its turn');
	is(shown('gone', 'last_owner, last_end'), 'new|expired', 'and the view tells what has happened');
}

# The cancelled session waits again, now for several leases. It must not hold only one of them.
{
	$third->must(q{SELECT lease_hand_over('gone', 'third', 'old')});
	$new->send(q{CALL lease_acquire_all('{gone,other}', 'all', '1 h')});
	until_queued(1);
	is(hand_over('gone'), 'f', 'no hand-over to a session that waits for several leases');
	is(shown('gone', 'state, owner'), 'held|old', 'the holder keeps the lease');
	$old->must(q{SELECT lease_release('gone', 'old')});
	like($new->got, qr/^\{\d+,\d+\}$/, 'a release lets the session take them');
}

# A named successor waits.
{
	hold('named');
	$third->send(q{CALL lease_acquire('named', 'third', '2 h', token => -1)});
	until_queued(1);
	$new->send(q{CALL lease_acquire('named', 'new', '1 h', '4 s', -1)});
	until_queued(2);
	$old->must(q{SELECT lease_hand_over('named', 'old', 'new')});
	is($new->got, shown('named', 'token'), 'a named successor further back accepts, at the latest when its time is over');
	$new->must(q{SELECT lease_hand_over('named', 'new', 'third')});
	is($third->got, shown('named', 'token'), 'the first in the queue accepts without a time limit');
	my $other = acquire(session(user => 'successor'), 'named', 'old', '1 h');
	until_queued(1);
	$third->must(q{SELECT lease_hand_over('named', 'third', 'old')});
	ok(!$other->done(0.3), 'another role gets nothing by waiting under the name');
	is(shown('named', 'owner, role = current_user, expiry - acquired_at'), 'old|t|02:00:00', 'the tenure keeps the role and ttl');

	acquire($new, 'named', 'new', '1 h');
	until_queued(2);
	is($old->must(q{SELECT lease_hand_over('named', 'old', 'new')}), $ENV{HOSTED} ? 't' : 'f', 'a successor further back, without a time limit');
	if ($ENV{HOSTED}) { like($new->got, qr/^\d{16}$/, 'polls, and so accepts') }
	else { is(shown('named', 'owner') . '|' . cancel($new), 'old|57014', 'would sleep on, so the holder keeps the lease') }
	cancel($other);
}
nothing_left($look, 'after all');

if ($ENV{HOSTED})
{
	hold('leaving');
	for my $place (1, 2)
	{
		acquire($nodes[$place], 'leaving', "place $place", '1 h');
		until_queued($place);
	}
	$look->must("BEGIN; SELECT FROM lease_internal.queue WHERE pid = $new->{pid} FOR UPDATE");
	is(hand_over('leaving'), 't', 'a place is locked as if its session were leaving');
	$look->must('COMMIT');
	is($third->got, shown('leaving', 'token'), 'so the next session gets the lease');
}
else
{
	my $killed = session();
	disable_polling($killed->{pid});
	waiting($look, $killed, q{CALL lease_acquire('named', 'killed', '1 h')})->vanish;
	ok(eventually($look, 'SELECT count(*) = 0 FROM lease_waiters', 20), 'a disconnect wakes the first session, which leaves the queue');

	# The segment is removed, as by RemoveIPC of systemd.
	$node->append_conf('postgresql.conf', 'dynamic_shared_memory_type = mmap');
	$node->restart;
	($look, $old, $new, $third) = map { session() } 1 .. 4;
	hold('removed');
	cancel(waiting($look, $third, q{CALL lease_acquire('removed', 'third', '1 h')}));
	my @segments = grep { PostgreSQL::Test::Utils::slurp_file($_) =~ /third\0/ } glob $node->data_dir . '/pg_dynshmem/*';
	is(unlink(@segments), 1, 'the shared memory of the candidates is removed');
	acquire($new, 'removed', 'new', '1 h');
	until_queued(1);
	like(PostgreSQL::Test::Utils::slurp_file($node->logfile), qr/cannot accept the hand-over of a lease: could not open/, 'a waiting session logs that');
	is($old->query(q{SELECT lease_hand_over('removed', 'old')}), '58P01', 'a hand-over fails with the reason');
	is($old->must(q{SELECT lease_release('removed', 'old')}), 't', 'the holder can still release the lease');
	like($new->got, qr/^\d{16}$/, 'and the waiting session gets it');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
