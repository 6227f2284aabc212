# With lease.recovery_grace, a tenure that has ended does not go on beside its successor after a crash or failover.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use Lease::Queue qw(waiting);
use Test::More;

my $node = Lease::Node::make('ended', streaming => 1, autovacuum => 'off', wal_log_hints => 'off', wal_writer_delay => '10s',
	wal_writer_flush_after => '100MB', restart_after_crash => 'on', 'lease.recovery_grace' => '1h');
sub connected { return Lease::Session->connect($node, @_) }

my %ends = (
	'the keeper' => sub {
		my ($holder, $other) = @_;
		$holder->must(q{SELECT lease_attach('job', 'a')});
		$holder->end;
	},
	'a keeper without the setting' => sub {
		my ($holder, $other) = @_;
		$other->must('ALTER DATABASE postgres SET lease.recovery_grace = 0');
		$holder->must(q{SELECT lease_attach('job', 'a')});
		$other->must('ALTER DATABASE postgres RESET lease.recovery_grace');
		$holder->end;
	},
	'lease_release in another session than the attached one' => sub {
		my ($holder, $other) = @_;
		$holder->must(q{SELECT lease_attach('job', 'a')});
		$other->must(q{SELECT lease_release('job', 'a')});
	},
	'lease_release_all' => sub { $_[1]->must(q{SELECT lease_release_all('a')}) });

for my $end (sort keys %ends)
{
	my ($holder, $other) = (connected(), connected());
	my $token = $holder->must(q{CALL lease_acquire('job', 'a', '1 h')});
	$other->must(q{SELECT lease_try('warm', 'b', '1 h'); CHECKPOINT});
	my $wal_writer = Lease::Node::stop_wal_writer($node);
	$ends{$end}->($holder, $other);
	$other->must(q{CALL lease_acquire('job', 'b', '1 h')});
	Lease::Node::crash_backend($node, $wal_writer);
	$holder = connected();
	is($holder->query("SELECT lease_renew('job', 'a', '1 h', $token)"), 'f', "a crash does not undo a release by $end");
	is($holder->query("SELECT lease_fence('job', $token)"), 'LEASE', "the fence refuses a tenure that was released by $end");
	$holder->must('DROP EXTENSION lease; CREATE EXTENSION lease');    # ends the recovery period
}

# A failover loses hand-overs from a to b.
my @names = qw(single batch fenced);
my $session = connected();
$session->must('CREATE ROLE regress_lease_stranger');
my %old = map { $_ => $session->must("CALL lease_acquire('$_', 'a', '1 h')") } @names;
is($session->must("SELECT lease_renew('single', 'b', '1 h', $old{single} + 1), lease_token('single', 'a')"),
	"f|$old{single}", 'a larger token ends no tenure outside of a recovery period');
my $standby = Lease::Node::standby_of($node, 'standby');
Lease::Node::cut_off($node, $standby);
my %new = map { $_ => $session->must("SELECT lease_token('$_', 'b') WHERE lease_hand_over('$_', 'a', 'b')") } @names;
Lease::Node::unhurt($node, killed => 1);
$node->stop('immediate');
$node = $standby;
$node->promote;

my ($look, $writer, $renewer) = map { connected() } 1 .. 3;
my $expiries = 'SELECT expiry FROM dist_lock ORDER BY name';
my $promised = $look->must($expiries);
connected(role => 'regress_lease_stranger')->must("SELECT lease_renew('single', 'b', '1 h', $new{single})");
$renewer->must("SELECT lease_renew('single', 'b', '1 h', $_)") for 'NULL', $old{single}, $old{single} - 1;
is(held($look, 'single', 'a'), $old{single}, 'neither another role nor a token that is not larger ends a tenure');
is($renewer->must("SELECT lease_renew('single', 'b', '1 h', $new{single})"), 'f', 'a forgotten tenure is not renewed');
like(PostgreSQL::Test::Utils::slurp_file($node->logfile),
	qr/DETAIL:  A crash, failover or restore brought back an earlier holder, but a client tried to renew the lease with the newer token $new{single}\. Neither holds the lease now/,
	'the log explains the release');

$writer->must("BEGIN; SELECT lease_fence('fenced', $old{fenced})");
is($renewer->must("SELECT lease_renew_each('{batch,fenced}', '{b,b}', '{1 h,1 h}', '{$new{batch},$new{fenced}}')"),
	'{f,NULL}', 'lease_renew_each does not wait for the fence of a superseded tenure');
waiting($look, $renewer, "SELECT lease_renew('fenced', 'b', '1 h', $new{fenced})");
$writer->must('COMMIT');
is($renewer->got, 'f', 'lease_renew waits for the fence of a superseded tenure');

Lease::Node::crash_backend($node, $writer->{pid});
$look = connected();
is($look->must("SELECT lease_renew('$_', 'a', '1 h', $old{$_}), state FROM leases WHERE name = '$_'"),
	'f|cooling', "a renewal with a larger token has durably ended the older tenure of '$_'")
  for @names;
is($look->must($expiries), $promised, 'a superseded lease is cooling for as long as its holder may work');

Lease::Node::unhurt($node, killed => 1);
$node->stop;
done_testing();
