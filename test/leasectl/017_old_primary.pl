# A standby is promoted while the old primary keeps serving its holder. As doc/failover.md says, a synchronous standby
# stops that holder before the next one starts, and lease.recovery_grace gives up this protection.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Test::More;

my $ttl = '6s';

# Starts a job, promotes the synchronous standby, and runs the job there. Returns the first leasectl, the file in which
# its job writes the time, the start time of the second job, and both servers.
sub fail_over
{
	my ($name, %settings) = @_;
	my $primary = Lease::Node::make($name, streaming => 1, %settings);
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
