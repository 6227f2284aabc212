# Machines of clients lose power or network without closing their connections. Their attached leases
# are released, and they get no lease that they waited for.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Network;
use Lease::Keeper;
use Lease::Queue qw(acquire queued);
use Lease::Sleep;
use Test::More;

my $node = Lease::Clock::preloaded { make_for_machines('silent') };
my $look = Lease::Session->connect($node);

# Clients with an attached lease. One is idle, one gets its answer after its machine has vanished, one is just
# being answered. The last one lives but reads nothing for a while.
my %vanishing = (1 => 'an idle client', 2 => 'a client whose statement ends soon', 3 => 'a client that is being answered');
my %session = map { $_ => Lease::Session->connect($node, from => "127.0.1.$_") } 1 .. 4;
attached($session{$_}, '3 s', "job $_") for 1 .. 4;
$session{2}->send('SELECT pg_sleep(2)');
$session{3}->send(q{DO $$ BEGIN FOR i IN 1 .. 60 LOOP RAISE NOTICE '%', i; PERFORM pg_sleep(0.1); END LOOP; END $$});
$session{4}->send(q{SELECT repeat('x', 1000000) FROM generate_series(1, 30)});

# Three clients wait for a lease before a living one, and another one waits for a lease that is never
# released.
$look->must(q{SELECT lease_try('queue', 'x', '1 h'), lease_try('held', 'x', '1 h')});
my @waiting = map { Lease::Session->connect($node, from => "127.0.2.$_") } 1 .. 5;
for my $place (1 .. 4)
{
	acquire($waiting[ $place - 1 ], 'queue', "waiting $place", '1 h');
	queued($look, $place);
}
acquire($waiting[4], 'held', 'waiting 5', '3 s');
queued($look, 5);

# This client lives, but waits for a lease before it has read a result that fills its receive window.
my $slow_reader = Lease::Session->connect($node, from => '127.0.3.1');
$look->must(q{SELECT lease_try('unread', 'x', '9 s')});
$slow_reader->send(q{SELECT repeat('x', 300000)});
acquire($slow_reader, 'unread', 'me', '1 h');
queued($look, 6);
sleep 1.1;
vanish(map { "127.0.1.$_" } 1 .. 3);
vanish(map { "127.0.2.$_" } 1 .. 3, 5);
my ($start, $vanished) = (time, $look->must('SELECT clock_timestamp()'));
$look->must(q{SELECT lease_release('queue', 'x')});

# Meanwhile, checks the keepalives of a living session: idle, interval, count.
sub keepalives
{
	my ($session, $sql) = @_;
	$session->must($sql) if $sql;
	return $session->must(q{SELECT concat_ws(' ', current_setting('tcp_keepalives_idle'), current_setting('tcp_keepalives_interval'), current_setting('tcp_keepalives_count'))});
}

{
	my $one = Lease::Session->connect($node, from => '127.0.0.1');
	my $system = keepalives($one);
	attached($one, '30 s', 'a', 'b');
	is(keepalives($one), '15 5 3', 'a lease is attached: the keepalives follow its ttl');
	attached($one, '6 s', 'short');
	is(keepalives($one), '3 1 3', 'the shortest ttl counts');
	is(keepalives($one, q{SELECT lease_attach('b', 'me'), lease_detach('a', 'me'), lease_release('short', 'me')}), '3 1 3', 'until the last lease is detached');
	is(keepalives($one, q{BEGIN; SELECT lease_detach('b', 'me'); ROLLBACK}), '3 1 3', 'in a transaction that commits');
	is(keepalives($one, 'SET tcp_keepalives_idle = 77'), '77 1 3', 'a setting of the user is in force instead');
	is(keepalives($one, 'RESET tcp_keepalives_idle'), '3 1 3', 'until the user resets it');
	is($one->query('SELECT 1/0'), '22012', 'an error');
	is(keepalives($one, q{SELECT lease_release('b', 'me')}), $system, 'without attached leases, those of the system are back');
	is(keepalives($one, q{BEGIN; SELECT lease_attach('a', 'me'); ROLLBACK}), $system, 'also after ROLLBACK of lease_attach');
	$one->must(q{SELECT lease_attach('a', 'me')});
	is(keepalives($one, 'DISCARD ALL'), $system, 'and after DISCARD ALL');
	$one->must('SET tcp_keepalives_count = 7');
	attached($one, '30 s', 'c');
	is(keepalives($one), '15 5 7', 'a setting that the user made before stays');
	is(keepalives($one, q{SELECT lease_release('c', 'me')}), $system =~ s/\d+$/7/r, 'also without attached leases');
	$one->quit;

	my $local = Lease::Session->connect($node);
	attached($local, '30 s', 'local');
	is(keepalives($local), '0 0 0', 'a Unix socket has no keepalives');
	$local->quit;
}

like($waiting[3]->got(30), qr/^\d{16}$/, 'three waiting clients vanish: the next living one gets the lease');
cmp_ok(time - $start, '<', 3 * 2 + 3, sprintf 'after %.1f s', time - $start);
is($look->must(q{SELECT grants FROM leases WHERE name = 'queue'}), 2, 'and none of them had it before');
ok(eventually($look, "SELECT count(*) = 0 FROM pg_stat_activity WHERE pid = $waiting[4]{pid}", 20), 'a waiting client vanishes: it leaves the queue');
cmp_ok(time - $start, '<', 3 + 6, sprintf 'after %.1f s at most, with a ttl of 3 s', time - $start);

for my $number (sort keys %vanishing)
{
	ok(eventually($look, "SELECT last_end = 'released' FROM leases WHERE name = 'job $number'", 20), "$vanishing{$number} vanishes: its lease is released");
	my $seconds = $look->must("SELECT round(extract(epoch FROM expiry - '$vanished'), 1) FROM dist_lock WHERE name = 'job $number'");
	cmp_ok($seconds, '<', 3 + 6, "after $seconds s, with a ttl of 3 s");
}
sleep 8 - (time - $start) if time - $start < 8;
isnt(held($look, 'job 4'), '', 'a living client keeps its lease while it reads nothing');
is(scalar(@{ $session{4}->answer->{rows} }), 30, 'and then gets its answer');
ok(eventually($look, q{SELECT lease_token('unread', 'me') IS NOT NULL}, 20), 'a waiting client with a full receive window gets its lease');

# The server also checks a living client.
my $next = Lease::Session->connect($node, from => '127.0.0.1');
my $system = keepalives($next);
disable_polling($next->{pid});
acquire($next, 'queue', 'next', '1 h');
queued($look, 1);
sleep 1.1;
my $sleeps = sleeps_during($next,
	sub {
		$look->must(q{SELECT lease_release('queue', 'waiting 4')});
		wakes_up($next, 'the release wakes a session whose client has been silent');
		like($next->got, qr/^\d{16}$/, 'a client that answers gets the lease');
	});
# The server sleeps for 0.5 ms at a time until the client has answered. A regular keepalive would come after a second.
cmp_ok($sleeps, '<', 500, 'the server probes the client immediately, and so sleeps only a few times');
is(keepalives($next), $system, 'and its keepalives are as before');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
