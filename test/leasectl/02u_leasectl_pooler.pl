# A transaction pooler pauses and restarts while leaders, standbys and watchers use it. Both wait for the running
# statements, so the leader keeps its lease only if all statements are short.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use Lease::Pooler;
use Lease::Relay;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'pgbouncer is not installed' if !Lease::Clients::works('pgbouncer', '--version');

# The database has the pool's name, so that one list of hosts can lead to the server and to the pooler.
my $node = Lease::Node::make('pooler', log_statement => 'all');
my $dir = $node->basedir;
$node->safe_psql('postgres', 'CREATE DATABASE transaction');
Lease::Node::install($node, 'transaction');
my $pooler = Lease::Pooler->start($node, transaction => 10, database => 'transaction');
my %pooled = (PGPORT => $pooler->port, PGDATABASE => 'transaction');

sub sql { my ($query) = @_; return $node->safe_psql('transaction', $query) }
sub pooled { my (@args) = @_; return Lease::Ctl::start($node, @args, \%pooled) }
sub lease { my ($name, $columns) = @_; return sql("SELECT $columns FROM leases WHERE name = '$name'") }

sub await_waiters
{
	my ($name, $count) = @_;
	Lease::Ctl::wait_for(sub { lease($name, 'waiters') == $count }) or die "$name does not have $count waiters";
	return;
}

sub stop
{
	my (@programs) = @_;
	kill TERM => map { -$_->{pid} } @programs;
	$_->status for @programs;
	return;
}

# Waits for the next renewal of the lease "leader". Returns false if this token loses the lease first.
sub is_renewed
{
	my ($token) = @_;
	my $query = "SELECT expiry FROM leases WHERE name = 'leader' AND state = 'held' AND token = $token";
	my $first = my $expiry = sql($query);
	return Lease::Ctl::wait_for(sub { $expiry = sql($query); $expiry ne $first || !$expiry }) && $expiry;
}

# Each disruption directly follows a renewal, which leaves a slow machine most of the TTL.
sub leader_stays
{
	my ($label) = @_;
	my $token = lease('leader', 'token');
	is_renewed($token) or die 'there is no leader';
	my $console = $pooler->console;
	$console->must($_) for qw(PAUSE RESUME);
	$console->quit;
	ok(is_renewed($token), "$label: the leader keeps its token through a PAUSE");

	$token = lease('leader', 'token');
	$pooler->restart;
	ok(is_renewed($token), "$label: the leader keeps its token through a restart");
	return;
}

# Waits until the server logs a blocking lease_watch of this lease after the offset. Returns its timeout in seconds.
sub await_watch
{
	my ($name, $offset) = @_;
	my $call = qr/\$1 = '$name', \$2 = NULL, \$3 = '00:00:(?!00')([\d.]+)'/;
	my $timeout;
	Lease::Ctl::wait_for(sub { ($timeout) = slurp_file($node->logfile, $offset) =~ $call }) or die "$name has no watcher";
	return $timeout;
}

subtest 'leasectl watch' => sub {
	my $leader = pooled(qw(run leader --ttl 10s sh -c), 'echo on; exec sleep 999');
	$leader->prints(qr/^on$/) or die $leader->err;
	my $watch = pooled(qw(watch other));
	await_watch('other');
	leader_stays('with a watcher');

	sql(q{SELECT lease_try('other', 'next', '1 h')});
	$watch->prints(qr/owner next$/) or die $watch->err;
	sql(q{SELECT lease_set_note('other', 'next', 'ready')});
	$watch->prints(qr/note ready$/) or die $watch->err;
	sql(q{SELECT lease_release('other', 'next')});
	$watch->prints(qr/free\n\z/) or die $watch->err;
	is_deeply(
		[ map { s/^\S+ other | token \d+//gr } split /\n/, $watch->out ],
		[ 'free', 'held owner next', 'held owner next note ready', 'free' ],
		'the watcher reports each change once, and nothing else');
	stop($leader, $watch);
};

subtest 'leasectl watch moves from a TCP proxy to the pooler' => sub {
	my $proxy = Lease::Relay->new($node);
	my $watch = Lease::Ctl::start($node, qw(watch moved),
		{ %pooled, PGHOST => '127.0.0.1,127.0.0.1', PGPORT => "$proxy->{port},$pooled{PGPORT}" });
	is(await_watch('moved'), 30, 'behind a TCP proxy, the calls stay long');
	my $offset = -s $node->logfile;
	$proxy->order('cut');
	cmp_ok(await_watch('moved', $offset), '<=', 2, 'even the first call through the pooler is short');
	stop($watch);
	$proxy->stop;
};

subtest 'the command of a leader' => sub {
	append_to_file("$dir/lead", "#!/bin/sh\necho \$\$\nexec sleep 999\n");
	chmod 0755, "$dir/lead" or die $!;
	my ($command) = examples('leader/supervisord.conf') =~ /^command=(.*)/m;
	# With this trap, leasectl gets the TERM of stop() twice.
	my @node = ('sh', '-c', "cd '$dir' || exit\ntrap 'kill \$!; wait \$!' TERM\n$command & wait \$!", \%pooled);
	my $leader = Lease::Ctl::start_program($node, @node);
	$leader->prints(qr/^\d+$/) or die $leader->err;
	my @standbys = map { Lease::Ctl::start_program($node, @node) } 1, 2;
	push @standbys, Lease::Ctl::start_program($node, map { ref ? $_ : s/ -- / --note address -- /r } @node);
	await_waiters('leader', 3);
	leader_stays('with three standbys');
	is(join('', map { $_->out } @standbys), '', 'no standby has started its command');

	stop($leader);
	ok(Lease::Ctl::wait_for(sub { grep { $_->out } @standbys }), 'a standby follows when the leader exits');
	is(lease('leader', 'takeovers'), 0, 'no leader has let its lease expire');
	stop(@standbys);
};

subtest 'long waits' => sub {
	sql(q{SELECT lease_try('turn', 'first', '1 h')});
	my $proxy = Lease::Relay->new($node);
	my @routes = ({}, { PGHOST => '127.0.0.1', PGPORT => $proxy->{port} });
	my @waiters;
	for my $position (1 .. 5)
	{
		push @waiters, Lease::Ctl::start($node, qw(run turn -d transaction --wait forever sh -c), "echo $position >>'$dir/order'", $routes[ $position % 2 ]);
		await_waiters('turn', $position);
	}
	is(sql(q{SELECT count(pid) FROM lease_waiters WHERE name = 'turn'}), $ENV{HOSTED} ? 0 : 5,
		'waiters with direct connections or a TCP proxy block, unless the database has the hosted script');
	sql(q{SELECT lease_release('turn', 'first')});
	$_->status for @waiters;
	is(slurp_file("$dir/order"), "1\n2\n3\n4\n5\n", 'and are served in order');
	$proxy->stop;

	my $broken = pooled(qw(run broken --ttl 5s sh -c), 'echo on; exec sleep 999');
	my $holder = pooled(qw(run holder --ttl 5s sh -c), 'echo on; exec sleep 999');
	$_->prints(qr/^on$/) or die $_->err for $broken, $holder;
	sql(q{SELECT lease_break('broken')});
	is($broken->status, 76, 'a broken lease is lost');
	unlike($broken->err, qr/waiters/, 'and its holder does not blame waiters');

	sql(q{SELECT lease_try('turn', 'first', '1 h')});
	my $long = Lease::Ctl::start_program($node, qw(psql -Xc), q{CALL lease_acquire('turn', 'program', '1 h')}, \%pooled);
	await_waiters('turn', 1);
	my $waiter = pooled(qw(run turn --wait forever true));
	await_waiters('turn', 2);
	my $console = $pooler->console->send('PAUSE');
	is($holder->status, 76, 'a long wait in SQL stalls a PAUSE until the holder of another lease has lost it');
	like($holder->err, qr/^leasectl: waiters may have blocked the renewals/m, 'that holder names waiters as a possible cause');

	sql(examples('leader/end-stall.sql'));
	is($console->got, '', 'end-stall.sql lets the PAUSE finish');
	$console->must('RESUME');
	$long->status;
	await_waiters('turn', 1);
	sql(q{SELECT lease_release('turn', 'first')});
	is($waiter->status, 0, 'leasectl has kept waiting, and gets the lease');
};

my $refused = pooled(qw(run refused --ttl 5s sh -c), 'echo on; exec sleep 999');
$refused->prints(qr/^on$/) or die $refused->err;
$pooler->stop;
is($refused->status, 76, 'a holder loses its lease if the pooler stays down');
unlike($refused->err, qr/waiters/, 'it does not blame waiters for refused connections');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
