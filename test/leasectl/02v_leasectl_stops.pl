# leasectl run is told to stop at the worst moments. It leaves no lease held and no attempt used up without saying so,
# and never records a stopped job as a success.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Queue;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('stops');
Lease::Ctl::make_waiters_block($node);
my $dir = $node->basedir;
my $look = Lease::Session->connect($node);
my %numbers = (HUP => 1, INT => 2, QUIT => 3, TERM => 15);
my $count = 0;

my @relays;
END { local $? = $?; $_->stop for @relays }

sub status_after { my ($signal) = @_; return $signal eq 'INT' ? 'killed by 2' : 128 + $numbers{$signal} }
sub held { my ($name) = @_; return $look->must("SELECT count(*) FROM leases WHERE name IN ('$name', '$name-also') AND state = 'held'") }
sub history { my ($name) = @_; return $look->must("SELECT concat_ws(': ', state, detail) FROM lease_runs WHERE name = '$name'") }

sub is_pending
{
	my ($pid, $signal) = @_;
	my ($mask) = slurp_file("/proc/$pid/status") =~ /^ShdPnd:.*(\w{4})$/m;
	return hex($mask) & 1 << $numbers{$signal} - 1;
}

# Returns when leasectl has read the signal, because the kernel would merge it with the next one.
sub deliver
{
	my ($run, $signal) = @_;
	$run->signal($signal);
	Lease::Ctl::wait_for(sub { $run->ends(0) || !is_pending($run->{pid}, $signal) }) or die "$signal is not read";
	return;
}

# Starts a run of a new lease, and returns when the server has executed this request, whose response a relay holds back.
sub start_until
{
	my ($options, $request) = @_;
	my $name = 'job' . ++$count;
	push @relays, my $relay = Lease::Relay->new($node);
	$relay->order("fault hang response $request");
	my $run = Lease::Ctl::start($node, 'run', $name, split(' ', $options =~ s/--also/--also $name-also/r), qw(-- echo ran),
		{ PGHOST => '127.0.0.1', PGPORT => $relay->{port}, PGAPPNAME => $name });
	Lease::Ctl::wait_for(sub { grep { $_ eq $request } split ' ', $relay->order('requests') }) or die $run->err;
	my $function = $request =~ s/#.*//r;
	eventually($look, "SELECT query ~ '$function' AND wait_event = 'ClientRead' FROM pg_stat_activity WHERE application_name = '$name'") or die 'no response';
	return ($run, $name, $relay);
}

my $used_up = qr/^leasectl: the command was not started, but an attempt .* may be used up.*\n.*: leasectl forget "job\d+" "k"$/m;

for my $case (
	[ '', 'lease_try', qw(TERM TERM) ],
	[ '--also', 'lease_try_all', qw(INT TERM) ],
	[ '--wait 1min', 'lease_acquire', qw(HUP TERM) ],
	[ '--wait 1min --also', 'lease_acquire_all', qw(QUIT QUIT) ],
	[ '--owner me', 'lease_acquire', qw(TERM HUP) ],
	[ '--note n', 'lease_set_note#2', qw(INT INT) ],
	[ '--once k', 'lease_run_check#2', qw(TERM TERM) ],
	[ '--once k', 'lease_run_start_per', qw(TERM TERM) ])
{
	my ($options, $request, @signals) = @$case;
	my ($run, $name, $relay) = start_until($options, $request);
	deliver($run, $_) for @signals;
	$relay->order('thaw');
	subtest "run $options: @signals during $request" => sub {
		is($run->status, status_after($signals[-1]), 'leasectl exits');
		is($run->out, '', 'the command does not start');
		is(held($name), 0, 'the lease is released');
		my $has_started = $request =~ /start/;
		is(history($name), $has_started ? 'failed: the command was not started' : '', 'only a recorded start uses an attempt');
		like($run->err, $has_started ? $used_up : qr/\A\z/, 'and only that is reported');
	};
}

subtest 'no response comes within the cancel timeout' => sub {
	my @attempts = map { [ start_until(@$_) ] } [ '', 'lease_try' ], [ '--wait 1min', 'lease_acquire' ], [ '--owner me', 'lease_acquire' ];
	my ($check) = start_until('--once k', 'lease_run_check');
	my ($start, $started) = start_until('--once k', 'lease_run_start_per');
	$_->signal('TERM') for $check, $start, map { $_->[0] } @attempts;
	for my $attempt (@attempts)
	{
		my ($run, $name) = @$attempt;
		is($run->status . $run->err, qq{143leasectl: the request for "$name" got no response, so the lease may stay held until it expires; to check, run: leasectl ls\n},
			"$name: leasectl says that the lease may be held");
	}
	is($check->status . $check->err, 143, 'a request that changes nothing needs no message');
	is($start->status, 143, 'leasectl exits after an unconfirmed start');
	like($start->err, $used_up, 'it says that the attempt may be used up');
	is(held($started), 0, 'and releases the lease');
};

subtest 'further signals do not prolong the cancellation' => sub {
	my ($run) = start_until('', 'lease_try');
	$relays[-1]->order('fault hang response lease_break');
	my $break = Lease::Ctl::start($node, qw(break job1), { PGHOST => '127.0.0.1', PGPORT => $relays[-1]{port} });
	Lease::Ctl::wait_for(sub { $relays[-1]->order('requests') =~ /lease_break/ }) or die $break->err;
	for my $program ($run, $break)
	{
		ok(Lease::Ctl::wait_for(sub { $program->signal('TERM'); $program->ends(0.5) }, 15), 'leasectl exits while the signals continue');
	}
};

# Starts a waiter for a new lease, which another owner holds. Returns it, the lease's name and the waiter's backend.
sub start_waiter
{
	my ($holder, @options) = @_;
	my $name = 'job' . ++$count;
	$look->must("SELECT lease_try('$name', '$holder', '1 h')");
	my $run = Lease::Ctl::start($node, 'run', $name, qw(--wait forever), @options, qw(-- echo ran));
	my $waiters = "FROM lease_waiters WHERE name = '$name' AND kind = 'acquire'";
	eventually($look, "SELECT count(*) = 1 $waiters") or die $run->err;
	return ($run, $name, $look->must("SELECT pid $waiters"));
}

# The waiter's backend is suspended, so that it finds both the hand-over and the cancel request when it continues.
sub stop_during_hand_over
{
	my ($signal, @options) = @_;
	my ($run, $name, $backend) = start_waiter('old', @options);
	my $hand_over = "SELECT lease_hand_over('$name', 'old') FROM pg_stat_activity WHERE pid = $backend AND wait_event IS NOT NULL AND backend_xid IS NULL";
	Lease::Ctl::wait_for(sub { kill CONT => $backend; sleep 0.01; kill STOP => $backend; $look->must($hand_over) eq 't' }) or die 'no hand-over';
	$run->signal($signal);
	Lease::Ctl::wait_for(sub { is_pending($backend, 'INT') }) or die 'no cancel request';
	kill CONT => $backend;
	is($run->status . $run->out, status_after($signal), 'the waiter exits, and starts no command');
	return ($run->err, $name);
}

for my $case (['TERM'], [qw(INT --note n)], [qw(HUP --once k)])
{
	subtest "@$case: one signal during a hand-over" => sub {
		my ($err, $name) = stop_during_hand_over(@$case);
		is(held($name), 0, 'it releases the lease');
		is($err . history($name), '', 'without a message or an attempt');
	};
}

subtest 'with --owner, a stopped waiter releases no lease that another run may hold' => sub {
	my ($err, $name) = stop_during_hand_over(qw(TERM --owner new));
	my ($advice) = $err =~ /\Aleasectl: "$name" may stay held by "new" until it expires; unless another run has this owner, release it with: (.*)\n\z/;
	ok($advice, 'after a hand-over, it says that the lease may be held') or return diag($err);
	Lease::Ctl::start_program($node, 'sh', '-c', $advice)->status;
	is(held($name), 0, 'its advice works');

	(my $twin, $name) = start_waiter(qw(twin --owner twin));
	$twin->signal('TERM');
	is($twin->status . ' ' . held($name), '143 1', 'the other run keeps its lease');
};

for my $options ([], [qw(--owner me)], [qw(--also other)])
{
	my ($run, $name) = start_waiter('holder', @$options);
	$run->signal('TERM');
	is($run->status . $run->err . ' ' . held($name), '143 1', "run @$options: a waiter that got nothing stops silently");
}

system_or_bail(qw(c++ -shared -fPIC -o), "$dir/late_signal.so", "$FindBin::Bin/late_signal.cpp", '-ldl');
for my $signal (qw(TERM INT))
{
	my %preload = (LD_PRELOAD => "$dir/late_signal.so", ASAN_OPTIONS => 'verify_asan_link_order=0');
	my $run = Lease::Ctl::start($node, 'run', $signal, qw(--once k --ttl 6s -- env -u LD_PRELOAD sh -c),
		"trap 'exit 0' $signal; echo on; while :; do sleep 0.05; done", { %preload, LATE_SIGNAL => $numbers{$signal}, LATE_SIGNAL_FILE => "$dir/now" });
	$run->prints(qr/^on$/) or die $run->err;
	append_to_file("$dir/now", '');
	is($run->status . ', ' . history($signal), "killed by $numbers{$signal}, failed: interrupted, exit status 0",
		"a job that exits with 0 before leasectl has read its $signal is recorded as interrupted");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
