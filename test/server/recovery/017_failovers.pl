# Holders take leases, and note outside the database when they work. Meanwhile sessions and servers are
# killed, and an asynchronous standby, which lacks the last grants, takes over from a killed primary. No
# lease has two holders at the same time, and no token comes back. The holders also take several
# leases together, send batches, attach them and hand them over.
#   MINUTES=60 SEED=1     for so long, with the same faults
#   LEASE_FAULT=name      the judge has to find this planted fault (test/faults/run)
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Judge;
use Lease::Node;
use POSIX ();
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC sleep time);

# The judge accepts turns, and finds each violation.
my @fine = map { Lease::Judge::piece(@$_) } [ 'l', 'a', 1, 0, 10 ], [ 'l', 'a', 1, 10, 20 ], [ 'l', 'b', 3, 20, 30 ], [ 'm', 'a', 2, 5, 25 ];
is_deeply([ Lease::Judge::violations(@fine) ], [], 'the judge accepts work in turns');
for (
	[ 'two holders',     'l', 'c', 4, 29, 31 ],
	[ 'two holders',     'l', 'c', 1, 15, 16 ],
	[ 'token fell',      'l', 'b', 2, 31, 32 ],
	[ 'token came back', 'm', 'c', 3, 26, 27 ])
{
	my ($violation, @piece) = @$_;
	like((Lease::Judge::violations(@fine, Lease::Judge::piece(@piece)))[0], qr/^$violation/, "the judge finds: $violation, from $piece[3]");
}

my $seconds = 60 * ($ENV{MINUTES} // 0.25);
my $longest_ttl = $ENV{MINUTES} || $ENV{LEASE_FAULT} ? 5 : 2;
my $seed = srand($ENV{SEED} // int time);
diag("SEED=$seed");
my %count = map { $_ => 0 } qw(sessions servers restarts promotions);

# Asynchronous commits reach the disk seconds later, so a crash loses most of them.
my $primary = Lease::Node::make('node0', streaming => 1, restart_after_crash => 'on', max_connections => 50,
	wal_writer_delay => '10s', wal_writer_flush_after => '100MB', wal_retrieve_retry_interval => '100ms',
	'lease.recovery_grace' => $longest_ttl, 'lease.failover_grace' => $longest_ttl);
my @ports = ($primary->port, PostgreSQL::Test::Cluster::get_free_port());

# Kills all processes: a session that survives would go on to grant leases.
sub kill_server
{
	$primary->kill9;
	Lease::Node::kill_all($primary->data_dir);
	$count{servers}++;
	return;
}

my @crashes = (
	sub {
		my $pid = $primary->safe_psql('postgres', q{SELECT pid FROM pg_stat_activity WHERE query LIKE '%lease%' AND pid <> pg_backend_pid() ORDER BY random() LIMIT 1});
		return if !$pid;
		Lease::Node::crash_backend($primary, $pid);
		$count{sessions}++;
	},
	sub { kill_server(); $primary->start },
	sub { $primary->restart; $count{restarts}++ });

# After a crash the server grants no lease for as long as the longest ttl. The next fault comes before
# or after the end of that time.
sub let_work { sleep rand 3 * $longest_ttl; return }

# Holders attach leases and prepare hand-overs in the first 0.4 s of every two seconds. Waits until just after that.
sub let_burst_pass { sleep 2.7 - POSIX::fmod(clock_gettime(CLOCK_MONOTONIC), 2); return }

# The WAL writer would pass each full page to the system, where it survives the death of processes.
sub crash_after_burst
{
	$primary->poll_query_until('postgres', 'SELECT lease_recovery_end() IS NULL') or die 'the recovery period does not end';
	my $wal_writer = Lease::Node::stop_wal_writer($primary);
	let_burst_pass();
	Lease::Node::crash_backend($primary, $wal_writer);
	$count{servers}++;
	return;
}

# The standby gets the tenures of the last burst, which were committed asynchronously, but not their hand-overs.
sub cut_off_after_flush
{
	my ($standby) = @_;
	$primary->safe_psql('postgres', q{SELECT pg_logical_emit_message(true, 'flush', '')});
	$primary->wait_for_catchup($standby, 'write', $primary->lsn('flush'));
	return Lease::Node::cut_off($primary, $standby);
}

sub fail_over
{
	my $standby = Lease::Node::standby_of($primary, 'node' . ++$count{promotions}, port => $ports[ $count{promotions} % 2 ]);
	crash_after_burst();
	for (1 .. int rand 3)
	{
		let_work();
		$crashes[ rand @crashes ]->();
	}
	let_work();
	let_burst_pass();
	cut_off_after_flush($standby) if rand() < 0.75;
	let_burst_pass();
	kill_server();
	$standby->promote;
	Lease::Node::unhurt($primary, killed => 1);
	$primary->clean_node;
	$primary = $standby;
	return;
}

# Some holders connect to the standby, too. Their sessions survive its promotion.
my $file = "$PostgreSQL::Test::Utils::tmp_check/holder";
my @holders = map {
	local @ENV{qw(PGHOST PGPORT PGTARGETSESSIONATTRS)} = (join(',', ($primary->host) x 2), join(',', @ports), $_ % 4 ? 'read-write' : 'any');
	IPC::Run::start([ "$FindBin::Bin/../../../build/failover/holder", $seed + $_, $longest_ttl ], '>', "$file$_", '2>', "$file$_.errors");
} 1 .. 16;
sub work { return Lease::Judge::work_in(map { "$file$_" } 1 .. @holders) }

# Returns when the work of each tenure began.
sub first_works
{
	my %first;
	$first{"@$_{qw(lease holder token)}"} //= $_->{from} for sort { $a->{from} <=> $b->{from} } @_;
	return values %first;
}

# The rarest planted fault shows at about one failover in nine, so the search may take 1800 s, or about 70 failovers.
my $shown_by = $ENV{LEASE_FAULT} && { 'no-grace-period' => qr/^two holders/, 'tokens-not-moved' => qr/^token/,
	'unasked-end-lost' => qr/^two holders|^token fell/, 'hand-over-repeated' => qr/^two holders|^token fell/ }->{ $ENV{LEASE_FAULT} };
my $began = time;
fail_over() while time < $began + $seconds || $shown_by && time < $began + 1800 && !grep { /$shown_by/ } Lease::Judge::violations(work());
my $last_failover = 1e6 * clock_gettime(CLOCK_MONOTONIC);
sleep $longest_ttl + 1;
my $patience = time + $Lease::Session::patience;
sleep 0.5 while time < $patience && !grep { $_ > $last_failover } first_works(work());
is(scalar(grep { $_->pump_nb; $_->pumpable } @holders), scalar @holders, 'all holders go on');
$_->kill_kill for @holders;
# Holders discard the server's notices. But libpq prints one that arrives while it connects.
is(join('', map { slurp_file("$file$_.errors") =~ s/^(?:WARNING|FATAL):  terminating connection.*\n(?:(?:DETAIL|HINT): .*\n)*//mgr } 1 .. @holders), '', 'and meet no surprise');

my @work = work();
my @granted = first_works(@work);
$count{grants} = @granted;
ok((grep { $_ > $last_failover } @granted), 'leases are granted after the last failover');

my @violations = Lease::Judge::violations(@work);
diag(join ', ', map({ "$count{$_} $_" } sort keys %count), @violations . ' violations');
if ($shown_by)
{
	ok((grep { /$shown_by/ } @violations), "the judge finds $ENV{LEASE_FAULT}");
}
else
{
	is("@violations[0 .. ($#violations < 4 ? $#violations : 4)]", '', 'no lease has two holders, and no token comes back');
}
$primary->stop;
done_testing();
