# When a session ends in any way, its leases are released at once, and waiting sessions get them. A keeper
# that was stopped for too long renews no expired lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use Lease::Queue qw(acquire queued);
use Lease::Sleep;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('sessions', restart_after_crash => 'on') };
my $look = Lease::Session->connect($node);
my $log = new_log($node);

sub until_released
{
	my ($name, $seconds) = @_;
	return eventually($look, "SELECT owner IS NULL AND last_end = 'released' AND session_pid IS NULL FROM dist_lock WHERE name = '$name'", $seconds // 10);
}

# This lease keeps the same keeper running, so that its polling stays off.
attached($look, '1 h', 'anchor');
my $sleeper = keeper($look);
disable_polling($sleeper);

# The client of an idle session is killed with -9 while another session waits.
{
	my ($out, $waiter) = ('', Lease::Session->connect($node));
	my $in = "SELECT lease_try('job', 'me', '1 h'), lease_attach('job', 'me');\n";
	my $client = IPC::Run::start([ 'psql', '-XAtq', '-d', $node->connstr('postgres') ], '<', \$in, '>', \$out, '2>', \my $err);
	$client->pump until $out =~ /\n/;
	is($out, "t|t\n", 'the client has attached its lease');
	disable_polling($waiter->{pid});
	acquire($waiter, 'job', 'next', '1 h');
	queued($look, 1);
	until_sleeping($_) for $sleeper, $waiter->{pid};
	$client->signal('KILL');
	$client->finish;
	ok(eventually($look, q{SELECT last_end = 'released' FROM dist_lock WHERE name = 'job'}, 20), 'a killed client wakes the keeper, which releases its lease')
	  or enable_polling($sleeper);
	wakes_up($waiter, 'the release by the keeper wakes the waiting session');
	like($waiter->got(30), qr/^\d{16}$/, 'the waiting session gets the lease');
	$waiter->must(q{SELECT lease_release('job', 'next')});
	$waiter->quit;
}

# A session ends normally.
{
	my $session = Lease::Session->connect($node);
	attached($session, '1 h', 'short');
	until_sleeping($sleeper);
	$session->quit;
	ok(until_released('short'), 'the end of a session wakes the keeper, which releases its lease');
}
$look->must(q{SELECT lease_release('anchor', 'me')});
enable_polling($sleeper);
log_is_quiet($node, $log, 'ends of sessions', qr/connection to client lost/);

# A thousand leases of one session.
{
	my $session = Lease::Session->connect($node);
	is($session->must(q{SELECT count(*) FROM generate_series(1, 1000) n WHERE lease_try('many ' || n, 'me', '1 h') AND lease_attach('many ' || n, 'me')}),
		1000, 'a thousand attached in one transaction');
	my $start = time;
	$session->quit;
	ok(eventually($look, q{SELECT count(*) = 1000 FROM dist_lock WHERE name LIKE 'many %' AND last_end = 'released'}, 10), 'all are released');
	note(sprintf '1,000 released in %.0f ms', 1000 * (time - $start));
}

# A keeper that has just started does not miss the first lease, even with a short ttl.
{
	my @lost;
	for my $round (1 .. 2)
	{
		my $pid = (keepers($look))[0];
		$look->must("SELECT pg_terminate_backend($pid)") if $pid;
		my $session = Lease::Session->connect($node);
		attached($session, '700 ms', 'first');
		sleep 0.9;
		push @lost, $round if held($look, 'first') eq '';
		$session->quit;
		until_released('first');
	}
	is("@lost", '', 'the first lease of a keeper is kept');
}

# Poolers send these statements between their clients. They release the locks of the session.
for my $how ('DISCARD ALL', 'SELECT pg_advisory_unlock_all()')
{
	my $session = Lease::Session->connect($node);
	attached($session, '1 h', 'pooled', 'next client');
	attached($session, '1 h', 'twice');
	my $other = Lease::Session->connect($node);
	attached($other, '1 h', 'of another');
	$session->must($how);
	# The next client of this server connection uses the same lease at once. (The keeper may be about to release
	# it, or may have released it.)
	ok(eventually($session, q{SELECT lease_try('next client', 'me', '1 h') AND lease_attach('next client', 'me')}, 5),
		"$how: the session can attach again");
	ok(until_released('pooled', 5), "$how: leases that were attached before are released");
	ok(until_released('twice', 5), "$how: all of it");
	isnt(held($look, 'next client'), '', "$how: leases that were attached later are kept");
	isnt(held($look, 'of another'), '', "$how: leases of other sessions are kept");
	is($session->must(q{SELECT lease_detach('next client', 'me'), lease_release('next client', 'me')}), 't|t', "$how: the session can detach and release");
	attached($session, '1 h', 'at the end');
	$_->quit for $session, $other;
	ok(until_released('at the end', 5), "$how: the end of the session releases its leases");
	until_released('of another');
}
# The session is idle after that.
{
	my @sessions = map { Lease::Session->connect($node) } 1 .. 2;
	attached($sessions[$_], '1 h', "left $_") for 0, 1;
	sleep 0.1;
	$sessions[0]->must('DISCARD ALL');
	$sessions[1]->must('SELECT pg_advisory_unlock_all()');
	ok(until_released("left $_", 4), 'released two seconds later at the latest') for 0, 1;
	$_->quit for @sessions;
}

# The server ends the session.
{
	my $session = Lease::Session->connect($node, idle_session_timeout => '200ms');
	attached($session, '1 h', 'idle');
	ok(until_released('idle', 5), 'idle_session_timeout');
	$session = Lease::Session->connect($node);
	attached($session, '1 h', 'terminated');
	$look->must("SELECT pg_terminate_backend($session->{pid})");
	ok(until_released('terminated', 5), 'pg_terminate_backend of the session');
	$session = Lease::Session->connect($node, idle_in_transaction_session_timeout => '100ms');
	attached($session, '1 h', 'in a block');
	$session->must('BEGIN; SELECT lease_renew(\'in a block\', \'me\', \'2 h\')');
	ok(until_released('in a block', 5), 'idle_in_transaction_session_timeout');
	# The client disconnects during a statement.
	$session = Lease::Session->connect($node, client_connection_check_interval => '50ms');
	attached($session, '1 h', 'busy client');
	$session->send('SELECT pg_sleep(60)');
	eventually($look, "SELECT wait_event = 'PgSleep' FROM pg_stat_activity WHERE pid = $session->{pid}") or die 'no statement runs';
	$session->vanish;
	ok(until_released('busy client', 10), 'client_connection_check_interval: a client disconnects during a statement');
}

# A lease that was attached to another session stays when the first session ends.
{
	my ($old, $new) = map { Lease::Session->connect($node) } 1 .. 2;
	attached($old, '1 h', 'moved');
	$new->must(q{SELECT lease_attach('moved', 'me')});
	$old->end;
	sleep 0.2;
	isnt(held($look, 'moved'), '', 'the end of the earlier session has no effect');
	$new->quit;
	ok(until_released('moved'), 'the end of the current session releases the lease');
}

# The keeper is stopped for longer than the ttl.
{
	my $session = Lease::Session->connect($node);
	attached($session, '700 ms', 'stopped', 'stopped, taken');
	my $token = held($look, 'stopped');
	my $leaver = Lease::Session->connect($node);
	attached($leaver, '1 h', 'left meanwhile');
	my $keeper = stop_keeper($look);
	$leaver->quit;
	ok(eventually($look, q{SELECT count(*) = 2 FROM leases WHERE name LIKE 'stopped%' AND state = 'expired'}, 10), 'the keeper is stopped, and leases expire');
	is($session->query("SELECT lease_fence('stopped', $token)"), 'LEASE', "the fence of the old holder fails");
	is($look->must(q{SELECT lease_try('stopped, taken', 'other', '1 h')}), 't', 'another owner takes one of them');
	my $taken = held($look, 'stopped, taken', 'other');
	kill CONT => $keeper;
	ok(eventually($look, q{SELECT session_pid IS NULL FROM dist_lock WHERE name = 'stopped'}, 10), 'the keeper continues, and detaches the expired tenure');
	ok(until_released('left meanwhile'), 'it releases the lease of a session that has ended meanwhile');
	is(held($look, 'stopped'), '', 'the expired lease is not renewed');
	is($session->query("SELECT lease_fence('stopped', $token)"), 'LEASE', 'the fence fails as before');
	is(held($look, 'stopped, taken', 'other'), $taken, "the new tenure has not changed");
	$session->quit;
}

# The keeper is stopped during its work, many times. It never renews an expired lease.
{
	my $session = Lease::Session->connect($node);
	my ($again, $lapsed) = (0, 0);
	for my $round (1 .. 12)
	{
		last if $lapsed > 900;
		$session->must(q{SELECT count(*) FROM generate_series(1, 300) n WHERE lease_try('work ' || n, 'me', '400 ms') AND lease_attach('work ' || n, 'me')});
		my $keeper = keeper($look);
		sleep 0.15 + rand 0.15;
		kill STOP => $keeper;
		sleep 0.5;
		$look->send(q{CREATE TEMP TABLE IF NOT EXISTS over (name text, token bigint); TRUNCATE over;
			INSERT INTO over SELECT name, token FROM dist_lock WHERE name LIKE 'work %' AND expiry <= clock_timestamp()});
		my $seen = $look->done(2);    # else it was stopped with a lock of the server's in its hands
		kill CONT => $keeper;
		$look->answer;
		next unless $seen;
		$lapsed += $look->must('SELECT count(*) FROM over');
		sleep 0.1;
		$again += $look->must(q{SELECT count(*) FROM over WHERE lease_token(name, 'me') = token});
	}
	cmp_ok($lapsed, '>', 300, "the keeper was stopped during its work: $lapsed tenures expired");
	is($again, 0, 'no expired tenure was renewed');
	$session->quit;
}

# kill -9 of a backend: the server restarts, and its keeper does not start again.
{
	my $session = Lease::Session->connect($node);
	attached($session, '1500 ms', 'crash');
	attached($session, '1 min', 'came back');
	my ($token, $expiry) = split /\|/, $look->must(q{SELECT token, expiry FROM dist_lock WHERE name = 'crash'});
	$look->quit;
	Lease::Node::crash_backend($node, $session->{pid});
	$look = Lease::Session->connect($node);
	$expiry = $look->must(q{SELECT expiry FROM dist_lock WHERE name = 'crash'});
	my $try;
	sleep 0.05 while ($try = $look->must("SELECT now() >= '$expiry', lease_try('crash', 'other', '1 min')")) eq 'f|f';
	isnt($try, 't|f', 'no try is refused after the expiry');
	is($look->must(qq{SELECT acquired_at >= '$expiry' OR last_end = 'released' FROM dist_lock WHERE name = 'crash'}), 't',
		'kill -9 of a backend: never two holders');
	cmp_ok(held($look, 'crash', 'other'), '>', $token, 'the next tenure has a higher token');
	is(scalar(keepers($look)), 0, 'no keeper');
	is($look->must(q{SELECT lease_try('came back', 'me', '1 min')}), 't', 'the owner extends a lease of the session that has ended');
	$session = Lease::Session->connect($node);
	attached($session, '1 s', 'after the crash');
	sleep 1.2;
	isnt(held($look, 'after the crash'), '', 'after the restart, the keeper renews leases again');
	isnt(held($look, 'came back'), '', 'the new keeper does not release the lease of that owner');
}

$node->stop;
done_testing();
