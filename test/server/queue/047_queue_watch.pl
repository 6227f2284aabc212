# lease_watch returns as soon as the current token differs from the known one.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Sleep;
use Test::More;

my $node = Lease::Clock::preloaded { Lease::Node::make('watch', max_connections => 120) };
my $look = Lease::Session->connect($node);
my $watcher = Lease::Session->connect($node);
disable_polling($watcher->{pid});

sub token { return $look->must("SELECT coalesce(max(token)::text, '') FROM dist_lock WHERE name = '$_[0]' AND owner IS NOT NULL AND expiry > clock_timestamp()") }

sub watch
{
	my ($session, $name, $known, $wait) = @_;
	$known = 'NULL' if $known eq '';
	$wait = defined $wait ? "'$wait'" : 'NULL';
	return $session->send("CALL lease_watch('$name', $known, $wait)");
}

# The watcher waits, the lease changes, and the watcher returns the new token.
sub comes_back
{
	my ($test, $name, $change) = @_;
	my $known = token($name);

	watch($watcher, $name, $known);
	asleep($look, $watcher);
	$look->must($change);
	wakes_up($watcher, "$test: the change wakes the watcher");
	my $got = $watcher->got(20);
	is($got, token($name), "$test: the current token");
	isnt($got, $known, "$test: it differs from the known token");
	nothing_left($look, $test);
	return;
}

comes_back('first grant', 'l', q{SELECT lease_try('l', 'a', '1 h')});
comes_back('release', 'l', q{SELECT lease_release('l', 'a')});
comes_back('grant', 'l', q{SELECT lease_try('l', 'a', '1 h')});
comes_back('break', 'l', q{SELECT lease_break('l')});
comes_back('grant after a break', 'l', q{SELECT lease_try('l', 'a', '1 h')});
comes_back('release and grant at once', 'l', q{SELECT lease_release('l', 'a'), lease_try('l', 'b', '1 h')});
comes_back('shorter', 'l', q{SELECT lease_renew('l', 'b', '1 us')});
comes_back('grant', 'l', q{SELECT lease_try('l', 'a', '1 h')});
comes_back('expiry', 'l', q{SELECT lease_renew('l', 'a', '300 ms')});

# A waiting session takes the lease at its expiry while the watcher waits. Both notice the expiry at the same
# time.
{
	my $heir = Lease::Session->connect($node);
	my $known = $look->must(q{CALL lease_acquire('heir', 'a', '700 ms')});
	acquire($heir, 'heir', 'b', '1 h');
	watch($watcher, 'heir', $known);
	$heir->answer(10);
	my $got = $watcher->got(10);
	like($got, $got eq '' ? qr// : qr/^${\token('heir')}$/, 'takeover: no token, or that of the new holder');
	isnt($got, $known, 'takeover: it differs from the known token');
	watch($watcher, 'heir', '');
	is($watcher->got(10), token('heir'), 'takeover: the next call returns the new token');
}

# Returns at once if the token differs already, and returns the known token after the wait.
{
	$look->must(q{SELECT lease_try('now', 'a', '1 h')});
	my $live = token('now');
	for my $known ('', '0', '-1', $live - 1, $live + 1)
	{
		watch($watcher, 'now', $known);
		is($watcher->got(10), $live, "known '$known': at once");
		never_sleeps($watcher, "CALL lease_watch('now', nullif('$known', '')::bigint)", "known '$known': the call does not sleep");
		watch($watcher, 'now', $known, '0');
		is($watcher->got(10), $live, "known '$known', wait 0: the current token");
	}
	watch($watcher, 'now', $live, '300 ms');
	wakes_up($watcher, 'the watcher wakes at its deadline');
	is($watcher->got(10), $live, 'after the wait: the known token');
	cmp_ok($watcher->answer->{seconds}, '>=', 0.29, 'not earlier');
	watch($watcher, 'now', $live, '0');
	is($watcher->got(10), $live, 'wait 0: the known token');
	watch($watcher, 'nobody', '', '50 ms');
	is($watcher->got(10), '', 'no owner holds the lease, which the caller knows');
	watch($watcher, 'nobody', 5);
	is($watcher->got(10), '', 'no owner holds the lease, which the caller does not know');
}

# An uncommitted change has no effect, and does not hide committed changes.
{
	my $busy = Lease::Session->connect($node);
	$look->must(q{SELECT lease_try('open', 'a', '1 h')});
	my $live = token('open');
	$busy->must(q{BEGIN; SELECT lease_release('open', 'a'), lease_try('open', 'b', '1 h')});
	watch($watcher, 'open', '', '1 min');
	is($watcher->got(10), $live, 'uncommitted release: returns the current token at once');
	watch($watcher, 'open', '', '0');
	is($watcher->got(10), $live, 'uncommitted release, wait 0: the current token');
	watch($watcher, 'open', $live, '300 ms');
	is($watcher->got(10), $live, 'uncommitted release: the known token after the wait');
	# Time is the subject here. The limit fails a call that adds a poll, which lasts a second.
	cmp_ok($watcher->answer->{seconds}, '<', 0.3 + 1, 'uncommitted release: less than a second after the deadline');
	watch($watcher, 'open', $live);
	asleep($look, $watcher);
	ok(!$watcher->done(0.1), 'the watcher waits for the commit');
	ok(eventually($look, "SELECT $busy->{pid} = ANY (pg_blocking_pids($watcher->{pid}))", 20), 'it waits for that transaction, not for its next poll');
	$busy->must('COMMIT');
	wakes_up($watcher, 'the commit wakes the watcher');
	is($watcher->got(10), token('open'), 'then it returns the new token');

	$live = token('open');
	$busy->must(q{BEGIN; SELECT lease_release('open', 'b')});
	watch($watcher, 'open', $live);
	asleep($look, $watcher);
	$busy->must('ROLLBACK');
	ok(!$watcher->done(0.3), 'a release that is rolled back is no change');
	$look->must(q{SELECT lease_release('open', 'b')});
	is($watcher->got(10), '', 'a release that commits is a change');

	$live = $look->must(q{CALL lease_acquire('open', 'c', '500 ms')});
	$busy->must(q{BEGIN; SELECT lease_release('open', 'c')});
	watch($watcher, 'open', $live, '20 s');
	is($watcher->got(30), '', 'the lease expires during an uncommitted release');
	cmp_ok($watcher->answer->{seconds}, '<', 3, 'the watcher notices this at once');
	$busy->must('ROLLBACK');

	$look->must(q{SELECT lease_try('open', 'd', '1 h')});
	$live = token('open');
	$busy->must(q{BEGIN; SAVEPOINT s; SELECT lease_release('open', 'd')});
	watch($watcher, 'open', $live);
	asleep($look, $watcher);
	$busy->must('ROLLBACK TO s');
	$look->must(q{SELECT lease_release('open', 'd')});
	is($watcher->got(10), '', 'the watcher notices a change although an earlier one was only rolled back to a savepoint');
	cmp_ok($watcher->answer->{seconds}, '<', 3, 'soon');
	$busy->must('ROLLBACK');
	$busy->quit;
}

# A watcher does not block the lease, a read-only session may watch, and a REPEATABLE READ block sees the
# current state.
{
	my $reader = Lease::Session->connect($node, default_transaction_read_only => 'on', default_transaction_isolation => 'repeatable read');
	$look->must(q{SELECT lease_try('read', 'a', '1 h')});
	my $live = token('read');
	$reader->must('BEGIN');
	is($reader->query(q{SELECT count(*) FROM dist_lock WHERE name = 'read'}), '1', 'a snapshot');
	watch($reader, 'read', $live);
	asleep($look, $reader);
	is($look->must(q{SELECT lease_release('read', 'a'), lease_try('read', 'b', '1 h')}), 't|t', 'a watcher does not block release and grant');
	is($reader->got(10), token('read'), 'a read-only REPEATABLE READ block sees later changes');
	is($reader->must('COMMIT'), '', 'and goes on');
	$reader->quit;
}

# A hundred watchers.
{
	my @many = map { Lease::Session->connect($node) } 1 .. 100;
	$look->must(q{SELECT lease_try('many', 'a', '1 h')});
	my $known = token('many');
	watch($_, 'many', $known) for @many;
	asleep($look, @many);
	is($look->must(q{SELECT count(*) FROM lease_waiters WHERE name = 'many' AND kind = 'watch' AND position IS NULL AND since <= now()}),
		scalar @many, 'the view shows all watchers');
	is($look->must(q{SELECT waiters FROM leases WHERE name = 'many'}), '0', 'watchers do not count as waiting for the lease');
	my $start = time;
	is($look->must(q{SELECT lease_release('many', 'a'), lease_try('many', 'b', '1 h')}), 't|t', 'the first try succeeds');
	my $new = token('many');
	is(scalar(grep { $_->got(20) eq $new } @many), scalar @many, 'all ' . @many . ' watchers return the new token');
	cmp_ok(time - $start, '<', 5, 'soon');
	nothing_left($look, 'a hundred watchers');

	# 60 of them continue to watch while the lease changes its tenure as fast as possible.
	my @watching = @many[ 0 .. 59 ];
	my (%known, $back);
	watch($_, 'many', $known{$_} = $new) for @watching;
	my $script = q{SELECT 1/lease_release('many', 'b')::int;
SELECT 1/lease_try('many', 'b', '1 h')::int;
};
	local $ENV{PGOPTIONS} = '-c client_min_messages=error';
	my $path = $node->basedir . '/rounds.sql';
	PostgreSQL::Test::Utils::append_to_file($path, $script);
	my $bench = IPC::Run::start([ 'pgbench', '-n', '-t', $Lease::Queue::long ? 2000 : 200, '-f', $path, $node->connstr('postgres') ],
		'<', \undef, '>', \my $out, '2>', \my $err);
	while ($bench->pumpable)
	{
		$bench->pump_nb;
		for my $one (grep { $_->done } @watching)
		{
			$back++;
			my $got = $one->got;
			die "a watcher returned the known token: $got" if $got eq $known{$one};
			watch($one, 'many', $known{$one} = $got);
		}
		sleep 0.001;
	}
	ok($bench->finish, '60 watchers: each release and each first try succeeds') or diag("$out$err");
	cmp_ok($back // 0, '>=', 60, 'the watchers noticed new tenures');
	note("the watchers returned $back times");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
