# A standby is promoted while the old primary keeps serving its holder. As doc/failover.md says, a synchronous standby
# stops that holder before the next one starts, and lease.recovery_grace gives up this protection.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use Lease::Session;
use Test::More;

my $ttl = '6s';

# Starts a job, promotes the synchronous standby, and runs the job there. Returns the first leasectl, the file in which
# its job writes the time, the start time of the second job, and both servers.
sub fail_over
{
	my ($name, %settings) = @_;
	my $primary = Lease::Node::make($name, streaming => 1, 'lease.failover_grace' => 0, %settings);
	$primary->safe_psql('postgres', q{CALL lease_internal.configure('failover_grace', '0')}) if $ENV{HOSTED};
	my $standby = Lease::Node::standby_of($primary, "${name}_standby", synchronous => 1);
	my $ticks = $primary->basedir . '/ticks';
	my $holder = Lease::Ctl::start($primary, qw(run job --ttl), $ttl, '--', Lease::Ctl::ticker($ticks));
	Lease::Ctl::ticks($ticks) or BAIL_OUT('the first job does not start');
	Lease::Node::cut_off($primary, $standby);
	$standby->promote;
	my ($status, $started) = Lease::Ctl::run($standby, qw(run job --wait 1min -- date +%s.%N));
	is($status, 0, "$name: the job runs on the new primary");
	return { holder => $holder, ticks => $ticks, next_start => $started, servers => [ $primary, $standby ] };
}

my $safe = fail_over('synchronous');
is($safe->{holder}->status, 76, 'the holder on the old primary loses its lease');
cmp_ok(Lease::Ctl::last_tick($safe->{ticks}), '<', $safe->{next_start}, 'its job stops before the next one starts');
$_->stop for @{ $safe->{servers} };

subtest 'end-stall.sql starts no job whose grant waits for the standby' => sub {
	my $primary = Lease::Node::make('stall', streaming => 1);
	Lease::Ctl::make_waiters_block($primary);
	my $standby = Lease::Node::standby_of($primary, 'stall_standby', synchronous => 1);
	my ($look, $holder) = map { Lease::Session->connect($primary) } 1, 2;
	my $stalled = sub { $look->must(q{SELECT pid FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query ~ 'lease_acquire'}) };
	$look->must(q{SELECT lease_try('job', 'first', '1 h')});
	my $waiter = Lease::Ctl::start($primary, qw(run job --ttl 5min --wait forever -- echo started));
	$primary->poll_query_until('postgres', q{SELECT waiters = 1 FROM leases}) or die $waiter->err;
	$standby->stop;
	# With the hosted script, the release waits for the standby too.
	$holder->send(q{SELECT lease_release('job', 'first')});
	my $commit_release = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE pid = $holder->{pid} AND wait_event = 'SyncRep'";
	my $pid;
	Lease::Ctl::wait_for(sub { $look->must($commit_release); $pid = $stalled->() }) or die 'the grant does not wait for the standby';

	$look->must(examples('leader/end-stall.sql'));
	ok(Lease::Ctl::wait_for(sub { $waiter->out || ($stalled->() || $pid) != $pid }), 'the statement ends the wait');
	is($waiter->out, '', 'the job does not start');
	$standby->start;
	is($waiter->status, 0, 'it runs once the standby is back');
	$_->stop for $primary, $standby;
};

SKIP:
{
	skip 'it needs the extension, because the commits of the hosted script always wait for the standby', 2 if $ENV{HOSTED};
	my $unsafe = fail_over('recovery_period', 'lease.recovery_grace' => $ttl);
	ok(!$unsafe->{holder}->ends(0), 'with a recovery period, the holder on the old primary is still running');
	$unsafe->{holder}->signal('TERM');
	$unsafe->{holder}->status;
	$_->stop for @{ $unsafe->{servers} };
}
done_testing();
