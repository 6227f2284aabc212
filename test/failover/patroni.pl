# A cluster of three machines with Patroni, etcd and an asynchronous standby on two of them. Jobs run under
# `leasectl run` and note when they work. Meanwhile Patroni switches over, servers crash and machines fail.
# With the default settings, no lease has two holders at the same time, and no token comes back.
#   MINUTES=10    for so long
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Network;    # comes first: the machines have this test's own network
use Lease::Ctl;
use Lease::Judge;
use Lease::Node;
use Lease::Examples;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time sleep);

my $base = $PostgreSQL::Test::Utils::tmp_check;
my $bindir = $ENV{BINDIR};
my %address = map { ("node$_" => "127.0.1.$_") } 1 .. 3;
my @machines = sort keys %address;
@ENV{qw(PGHOST PGPORT PGUSER PGDATABASE PGCONNECT_TIMEOUT)} = (join(',', @address{@machines}), 5432, 'postgres', 'postgres', 2);
my %count = map { $_ => 0 } qw(switchovers crashes failures);

sub machine_file
{
	my ($machine, $name, $text) = @_;
	append_to_file("$base/$machine/$name", $text);
	return "$base/$machine/$name";
}

for my $machine (@machines)
{
	mkdir "$base/$machine" or die $!;
	my $etcds = join ',', map { "$_:2379" } @address{@machines};
	machine_file($machine, 'patroni.yml', <<"END");
scope: leases
name: $machine
restapi: { listen: '$address{$machine}:8008', connect_address: '$address{$machine}:8008' }
etcd3: { hosts: '$etcds' }
bootstrap:
  dcs:
    ttl: 10
    loop_wait: 1
    retry_timeout: 4
    primary_start_timeout: 0
    postgresql: { use_pg_rewind: true }
  initdb: [ { encoding: UTF8 }, { locale: C }, data-checksums ]
postgresql:
  listen: '$address{$machine}:5432'
  connect_address: '$address{$machine}:5432'
  data_dir: $base/$machine/data
  bin_dir: $bindir
  custom_conf: $ENV{TEMP_CONFIG}
  pgpass: $base/$machine/pgpass
  authentication: { superuser: { username: postgres }, replication: { username: postgres } }
  parameters: { unix_socket_directories: '', max_connections: 50 }
  pg_hba: [ host all all 127.0.0.0/8 trust, host replication all 127.0.0.0/8 trust ]
END
}

my @programs;

sub start_program
{
	my ($machine, @command) = @_;
	push @programs, IPC::Run::start(\@command, '<', \undef, '>>', "$base/$machine/$command[0].log", '2>&1', init => sub { chdir "$base/$machine" or die $! });
	return;
}

END
{
	my $has_failed = $? || !Test::More->builder->is_passing;
	local $?;    # the exit status of the test
	Lease::Node::kill_all("$base/$_") for @machines;
	if ($has_failed)
	{
		diag("--- $_\n", (run_command([ 'tail', '-n', 150, $_ ]))[0]) for glob "$base/node*/*.log";
	}
}

sub start_machine
{
	my ($machine) = @_;
	my $address = $address{$machine};
	start_program($machine, 'etcd', '--name' => $machine, '--data-dir' => "$base/$machine/etcd",
		'--heartbeat-interval' => 300, '--election-timeout' => 3000,
		'--listen-client-urls' => "http://$address:2379", '--advertise-client-urls' => "http://$address:2379",
		'--listen-peer-urls' => "http://$address:2380", '--initial-advertise-peer-urls' => "http://$address:2380",
		'--initial-cluster' => join ',', map { "$_=http://$address{$_}:2380" } @machines);
	start_program($machine, 'patroni', "$base/$machine/patroni.yml");
	return;
}

# The answer of the primary, or ''
sub ask
{
	my ($sql) = @_;
	local $ENV{PGTARGETSESSIONATTRS} = 'read-write';
	return (run_command([ 'psql', '-XAtc', $sql ]))[0];
}

sub patronictl { return system_or_bail('patronictl', '-c', "$base/node1/patroni.yml", @_) }

# Waits until a primary has a later timeline than $before, and the other machines follow it. Returns the primary and
# its timeline. The machine that failed may win the election itself.
sub settle
{
	my ($before) = @_;
	my ($primary, $timeline);
	my $is_settled = sub {
		my $answer = ask('SELECT host(inet_server_addr()), count(*), left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_stat_replication') or return 0;
		my ($address, $followers, $digits) = split /\|/, $answer;
		($primary) = grep { $address{$_} eq $address } @machines;
		$timeline = hex $digits;
		return $timeline > $before && $followers == @machines - 1;
	};
	Lease::Ctl::wait_for($is_settled, 120) or die "the cluster is not complete on a timeline after $before";
	return ($primary, $timeline);
}

# What goes wrong with the primary
my %faults = (
	switchovers => sub { patronictl('switchover', '--master', $_[0], '--force') },
	crashes => sub { Lease::Node::kill_all("$base/$_[0]/data") },
	failures => sub { Lease::Node::kill_all("$base/$_[0]"); sleep 15; start_machine($_[0]) });

start_machine($_) for @machines;
my ($primary, $timeline) = settle(0);
ask('CREATE EXTENSION lease');
# A base backup that is still running counts as a follower above, and an early failover would lose the extension.
my $has_replicated = sub { ask('SELECT count(*) FROM pg_stat_replication WHERE replay_lsn >= pg_current_wal_flush_lsn()') eq @machines - 1 };
Lease::Ctl::wait_for($has_replicated, 120) or die 'the standbys do not get the extension';

# The steps of the manual. The first timeline has no period, so they are safe here.
is(ask(q{SELECT lease_try('before', 'holder', '1 h')}), 't', 'the first primary grants a lease');
$faults{switchovers}->($primary);
($primary, $timeline) = settle($timeline);
is(ask('SELECT lease_skip_recovery()'), 't', 'a switchover has a period to skip');
is(ask(q{SELECT lease_try('before', 'rival', '1 s'), lease_try('after', 'rival', '1 s')}), 'f|t', 'the new primary then grants only free leases');

# A job ignores TERM. So it works until leasectl kills it, shortly before the lease expires.
my $job = q{
	use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC sleep);
	my ($end, $seconds) = @ARGV;
	$SIG{TERM} = 'IGNORE';
	$| = 1;
	my $clock = sub { return int(1e6 * clock_gettime(CLOCK_MONOTONIC)) };
	my $from = $clock->();
	for (my $until = $from + 1e6 * rand $seconds; $from < $until && !-e $end;)
	{
		sleep 0.01;
		my $to = $clock->();
		print join("\t", @ENV{qw(LEASE_NAME LEASE_OWNER LEASE_TOKEN)}, $from, $to), "\n";
		$from = $to;
	}};
my $end = "$base/end";

sub start_jobs
{
	my ($name, @command) = @_;
	return IPC::Run::start(\@command, '>', "$base/$name", '2>', "$base/$name.errors");
}
my @jobs = map {
	start_jobs("jobs$_", 'bash', '-c', 'while [ ! -e "$1" ]; do leasectl run "job $((RANDOM % 4))" --ttl "$((RANDOM % 10 + 5))s" --wait 1s -- perl -e "$0" "$1" 8; sleep 0.1; done', $job, $end)
} 1 .. 6;
my $long_job = start_jobs('long', 'leasectl', 'run', 'long job', '--ttl', '90s', '--', 'perl', '-e', $job, $end, 1e9);

my $until = time + 60 * ($ENV{MINUTES} // 2);
while (time < $until)
{
	for my $fault (sort keys %faults)
	{
		sleep rand 60;    # Half of the faults come during the recovery period of the previous one.
		$faults{$fault}->($primary);
		($primary, $timeline) = settle($timeline);
		ok(ask('SELECT lease_recovery_end()'), "$fault start a recovery period") if $fault eq 'switchovers';
		$count{$fault}++;
	}
}
append_to_file($end, '');
$_->finish for @jobs;
ok($long_job->finish, 'a job with a ttl of 90 seconds goes on after each fault') or diag(slurp_file("$base/long.errors"));

my @work = Lease::Judge::work_in("$base/long", map { "$base/jobs$_" } 1 .. @jobs);
my @violations = Lease::Judge::violations(@work);
$count{jobs} = keys %{ { map { $_->{token} => 1 } @work } };
diag(join ', ', map { "$count{$_} $_" } sort keys %count);
is(scalar @violations, 0, 'no two jobs work under one lease, and no token comes back') or diag(join "\n", grep { defined } @violations[0 .. 9]);

patronictl('edit-config', '--apply', machine_file('node1', 'settings.yml', examples('failover/patroni.yml')), '--force');
ok(Lease::Ctl::wait_for(sub { ask(q{SELECT current_setting('lease.failover_grace') FROM lease_token('x', 'x')}) eq '90s' }), 'the setting of the manual takes effect');
done_testing();
