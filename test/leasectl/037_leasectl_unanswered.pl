# What follows when leasectl run gets no response to an attempt or to its commit. No job is skipped silently or runs
# twice, and no lease is left to an owner that has gone.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('unanswered', streaming => 1);
my $dir = $node->basedir;
my $look = Lease::Session->connect($node);

sub await { my ($query) = @_; return Lease::Ctl::wait_for(sub { $look->must($query) eq 't' }) || die "timed out: $query" }
sub through { my ($relay) = @_; return { PGHOST => '127.0.0.1', PGPORT => $relay->{port} } }

subtest 'only a connection with an unanswered attempt is reset' => sub {
	my @cases = (
		[qw(reset lease_try plain)], [qw(reset lease_try_all first --also second)], [qw(reset lease_acquire owned --owner me)],
		[ 'reset', 'lease_set_note#2', qw(noted --note address) ],
		[qw(closed lease_release released)]);    # so that the request can still arrive
	my @started;
	for my $case (@cases)
	{
		my ($expected, $request, @options) = @$case;
		my $relay = Lease::Relay->new($node);
		$relay->order("fault hang request $request");
		push @started, [ $expected, $request, $relay, Lease::Ctl::start($node, 'run', @options, qw(--ttl 4s true), through($relay)) ];
	}
	for my $each (@started)
	{
		my ($expected, $request, $relay, $run) = @$each;
		ok($run->ends(30), "$request: the run ends");
		like($relay->order('requests'), qr/\b$request /, 'its request has hung');
		is($relay->order('endings'), $expected, "its connection is $expected");
		$relay->stop;
	}
};

subtest 'a refusal after an unanswered attempt' => sub {
	$look->must(q{SELECT lease_try('held', 'other', '1 h'), lease_try('cooling', 'other', '1 h'), lease_release('cooling', 'other', '1 h')});
	for my $name (qw(held cooling))
	{
		for my $case (['lease_try'], [qw(lease_acquire --owner me)])
		{
			my ($request, @options) = @$case;
			my $relay = Lease::Relay->new($node);
			$relay->order("fault drop response $request");
			is(join('|', Lease::Ctl::run($node, 'run', $name, @options, qw(echo ran), through($relay))), '75||', "$request: is a conflict if the lease is $name");
			$relay->stop;
		}
	}

	# The commit of the first attempt waits for the standby, and its connection breaks.
	my $set_standby = sub {
		my ($name) = @_;
		$look->must("ALTER SYSTEM SET synchronous_standby_names = '$name'");
		$node->restart;
		$look = Lease::Session->connect($node);
	};
	$set_standby->('absent');
	my $relay = Lease::Relay->new($node);
	my $run = Lease::Ctl::start($node, qw(run stalled echo ran), through($relay));
	await(q{SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'});
	$relay->order('break');
	like(join('|', $run->status, $run->out, $run->err), qr/\A69\|\|leasectl: server closed the connection/, 'is an outage if the attempt itself is in the way');
	$relay->stop;
	$set_standby->('');
};

# A run accepts a hand-over, and loses its connection before the commit. It goes on after its twin, which has the same
# owner, has had the chance to accept. `$is_first_attempt`: the run arrives only after the hand-over.
sub twins_run_in_turn
{
	my ($name, $route, $is_first_attempt) = @_;
	my @run = ('run', $name, qw(--owner twin --wait 2min --note address), Lease::Ctl::until_file("$dir/$name"), $route);
	my $blocker = Lease::Session->connect($node);
	my $has_place = "SELECT count(*) = 1 FROM lease_waiters WHERE name = '$name' AND kind = 'acquire' AND pid IS NULL";
	$look->must("SELECT lease_try('$name', 'holder', '1 h')");
	my $waiter = Lease::Ctl::start($node, @run);
	await($has_place);
	$waiter->signal('STOP') if $is_first_attempt;
	$blocker->must('SELECT pg_advisory_lock(1)');
	$look->must("SELECT lease_hand_over('$name', 'holder', 'twin')");
	my $unsure = $is_first_attempt ? Lease::Ctl::start($node, @run) : $waiter;
	my $blocked = q{FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = 1 AND NOT granted};
	await("SELECT count(*) = 1 $blocked");
	$unsure->signal('STOP');
	$look->must("SELECT pg_terminate_backend(pid, 30000) $blocked");
	$blocker->quit;

	my $twin = $is_first_attempt ? $waiter : Lease::Ctl::start($node, @run);
	$twin->signal('CONT');
	$ENV{HOSTED} ? $twin->prints(qr/on/) : await($has_place);    # The extension does not restore the place.
	$unsure->signal('CONT');
	Lease::Ctl::wait_for(sub { my $started = grep { $_->out } $unsure, $twin; $started == 2 || $started && $look->must($has_place) eq 't' });
	is($unsure->out . $twin->out, "on\n", "$name: only one run starts");
	append_to_file("$dir/$name", '');
	is(join(' ', map { $_->status } $unsure, $twin) . ', ' . $look->must("SELECT grants FROM leases WHERE name = '$name'"),
		'0 0, 3', "$name: the other one follows with a new token");
	return;
}

subtest 'two runs with one owner, and a hand-over whose acceptance is rolled back' => sub {
	plan skip_all => 'pgbouncer is not installed' if !Lease::Clients::works('pgbouncer', '--version');
	$look->must(q{CREATE FUNCTION hold_up() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
		CREATE TRIGGER hold_up AFTER INSERT ON dist_lock_note FOR EACH ROW EXECUTE FUNCTION hold_up()});
	my $pooler = Lease::Pooler->start($node, transaction => 3);
	my %pooled = (PGPORT => $pooler->port, PGDATABASE => 'transaction');
	twins_run_in_turn('poll', \%pooled, 0);
	twins_run_in_turn('first attempt', \%pooled, 1);
	$pooler->stop;
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
