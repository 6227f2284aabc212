# A long TTL learns of a loss and of a dead connection as soon as the default does, and still survives a slow server.
# The cases run concurrently, each with its own lease and relay.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Relay;
use Lease::Session;
use List::Util qw(sum);
use POSIX qw(mkfifo);
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time);

my $old = Lease::Node::make('old', streaming => 1, max_connections => 50);
my $new = Lease::Node::standby_of($old, 'new');
my $node = Lease::Node::make('slow', max_connections => 50);
my $look = Lease::Session->connect($node);
my $dir = $node->basedir;
my (%jobs, %relays);
END { local $? = $?; $_->stop for values %relays }

# Starts a job that runs until its FIFO is opened. It connects through a relay, and knows the standby if there is one.
sub start
{
	my ($name, $server, @options) = @_;
	mkfifo("$dir/$name", oct 600) or die $!;
	$relays{$name} = Lease::Relay->new($server);
	my %address = (PGHOST => '127.0.0.1', PGPORT => $relays{$name}{port});
	%address = (PGHOST => "$address{PGHOST}," . $new->host, PGPORT => "$address{PGPORT}," . $new->port) if $server == $old;
	$jobs{$name} = Lease::Ctl::start($server, 'run', $name, qw(--ttl 10min), @options, qw(sh -c), 'echo on; exec cat "$0"', "$dir/$name", \%address);
	return $jobs{$name}->prints(qr/^on$/) || die $jobs{$name}->err;
}

sub processor_seconds { my ($name) = @_; return sum((split ' ', Lease::Ctl::stat_of($jobs{$name}{pid}))[ 13, 14 ]) / 100 }
sub renewals_sent { my ($name) = @_; return scalar(() = $relays{$name}->order('requests') =~ /lease_renew/g) }

# Each of these commits takes 7 s, on any connection.
$look->must(q{
	CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(7); RETURN NEW; END';
	CREATE TRIGGER delay BEFORE UPDATE ON dist_lock FOR EACH ROW WHEN (NEW.name = 'commits' AND NEW.owner IS NOT NULL) EXECUTE FUNCTION delay()});
start('commits', $node);
start('slow', $node, qw(--once k));
start('alone', $node);
$relays{$_}->order('slow 20') for qw(slow alone);
$relays{alone}->order('refuse');

# The promoted standby has never heard of these leases, and the old primary hangs for one of them.
Lease::Node::cut_off($old, $new);
my %limits = (forgotten => 10, frozen => 15, broken => 10, hanging => 15, away => 35);
my %began;
for my $name (qw(forgotten frozen))
{
	start($name, $old);
	$began{$name} = time;
}
$new->promote;
$relays{forgotten}->order('cut');
$relays{frozen}->order($_) for qw(stall refuse);

my %orders = (broken => [], hanging => ['stall'], away => [ 'reject 32', 'break' ]);
for my $name (sort keys %orders)
{
	start($name, $node);
	$relays{$name}->order($_) for @{ $orders{$name} };
	$began{$name} = time;
	$look->must("SELECT lease_break('$name')");
}
for my $name (sort { $limits{$a} <=> $limits{$b} || $began{$a} <=> $began{$b} } keys %limits)
{
	is($jobs{$name}->status(45), 76, "$name: the job is stopped") or diag($jobs{$name}->err);
	cmp_ok(time - $began{$name}, '<', $limits{$name} + 4, "$name: after about $limits{$name} s");
}

is($look->must(q{SELECT min_margin IS NOT NULL FROM leases WHERE name = 'commits'}), 't', 'slow commits: the timeout grows until a renewal succeeds');
for my $name (qw(slow alone))
{
	ok(Lease::Ctl::wait_for(sub { renewals_sent($name) >= 2 }), "$name: a renewal succeeds after 20 s");
	cmp_ok(processor_seconds($name), '<', 2, "$name: leasectl sleeps meanwhile");
	next if $ENV{LONG};
	Lease::Ctl::wait_for(sub { $relays{$name}->order('delayed') }) or die 'no renewal is in flight';
	$relays{$name}->order('thaw');    # That renewal stays slow, but the record and the release would take another 40 s.
}
append_to_file("$dir/$_", '') for qw(commits slow alone);
is($jobs{commits}->status, 0, 'slow commits: the job finishes');
is($jobs{alone}->status(60) . $jobs{alone}->err, 0, 'without a second connection, the job finishes');
is($jobs{slow}->status(60) . $jobs{slow}->err, 0, 'so does a recorded job');
is($look->must(q{SELECT state FROM lease_runs WHERE name = 'slow'}), 'succeeded', 'which is a success');
is($look->must(q{SELECT count(*) FROM leases WHERE state <> 'free'}), 0, 'all leases are released, although a renewal was in flight');

Lease::Node::unhurt($_) for $node, $new;
$_->stop for $node, $old, $new;
done_testing();
