# One connection breaks or hangs at each request of leasectl run, while new connections work. The job runs exactly
# once, or leasectl fails without using up an attempt. The cases run concurrently, each with its own lease and relay.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('hangs', max_connections => 400);
my $session = Lease::Session->connect($node);
my @faults = ('hang request', 'hang response', 'drop request', 'drop response');

# The requests of a recorded run that holds its lease. Lease::Relay explains the names.
my $recorded = 'lease_run_check#2 lease_run_start_per lease_run_finish lease_release';

# Each row has the options, the requests at which leasectl may give up, and those after which the job must run.
my @complete_runs = (
	[ '',                          'connect', 'query lease_try lease_release' ],
	[ '--also',                    'connect', 'query lease_try_all lease_release' ],
	[ '--once k',                  'connect', "query lease_run_check lease_try $recorded" ],
	[ '--once k --also',           'connect', "query lease_run_check lease_try_all $recorded" ],
	[ '--wait 15',                 '', 'connect query lease_acquire lease_release' ],
	[ '--wait 15 --also',          '', 'connect query lease_acquire_all lease_release' ],
	[ '--once k --wait 15',        '', "connect query lease_run_check lease_acquire $recorded" ],
	[ '--once k --wait 15 --also', '', "connect query lease_run_check lease_acquire_all $recorded" ]);

# These rows list only the requests that differ. `script` is the end of the job, and another owner has the lease at
# first for the time `held`. The rows with `is_late` get to their request after a third of the TTL.
my %fails = (status => 3, record => 'failed: exit status 3');
my $own_record = q{psql -Xq -o /dev/null -d "$DIRECT" -c "SELECT lease_run_finish('$LEASE_NAME', $LEASE_TOKEN, false, 'own')"};
my @special_runs = (
	# After a long blocking wait, leasectl confirms its lease by a renewal. On the hosted script, it polls instead.
	[ '--once k --wait 20', '', $ENV{HOSTED} ? 'lease_poll' : 'lease_renew', is_late => 1, held => '14 s' ],
	[ '',         '', 'lease_renew', is_late => 1, script => 'sleep 11' ],
	[ '--once k', '', 'lease_renew', is_late => 1, script => 'sleep 11' ],
	[ '--once k', '', 'lease_renew', is_late => 1, script => 'sleep 11; exit 3', %fails ],
	[ '--once k --note n', 'lease_try lease_set_note#2', 'lease_set_note' ],
	[ '--once k --keep 1h', '', 'lease_renew lease_release' ],
	[ '--once k --owner me', '', $recorded ],
	[ '--once-per 1d --zone UTC', '', 'lease_run_start_per' ],
	[ '--once k', '', 'lease_run_finish lease_release', script => 'exit 3', %fails ],
	[ '--once k', '', 'lease_run_finish lease_runs', script => "$own_record; exit 3", status => 3, record => 'failed: own' ],
	[ '--once k', '', 'lease_run_finish', script => 'kill $LEASECTL_PID; exec sleep 60', status => 143, record => 'failed: interrupted, exit status 143' ]);

my @relays;
END { local $? = $?; $_->stop for @relays }

sub requests { my ($case) = @_; return split ' ', $case->{relay}->order('requests') }
sub met_fault { my ($case) = @_; return scalar grep { $_ eq $case->{request} } requests($case) }

# Starts a case, and waits for its fault so that the cases do not compete for the processor.
sub start
{
	my (%case) = @_;
	push @relays, $case{relay} = Lease::Relay->new($node);
	my $name = $case{name} = 'job' . @relays;
	$case{relay}->order("fault $case{fault} $case{request}") if $case{fault};
	$session->must("SELECT lease_try('$name', 'other', '$case{held}')") if $case{held};
	$case{run} = Lease::Ctl::start($node, 'run', $name, split(' ', $case{options} =~ s/--also/--also $name-also/r),
		'sh', '-c', 'echo ran; ' . ($case{script} // ''),
		{ PGHOST => '127.0.0.1', PGPORT => $case{relay}{port}, DIRECT => $node->connstr('postgres') });
	Lease::Ctl::wait_for(sub { $case{run}->ends(0) || ($case{is_late} ? requests(\%case) > 2 : $case{fault} && met_fault(\%case)) });
	return \%case;
}

sub start_row
{
	my ($fault, $options, $may_give_up, $must_run, %rest) = @_;
	my %case = (fault => $fault, options => $options, status => 0, record => $options =~ /--once/ ? 'succeeded: exit status 0' : '', %rest);
	return map({ start(%case, request => $_, may_give_up => 1) } split ' ', $may_give_up), map { start(%case, request => $_) } split ' ', $must_run;
}

# Waits for the end of a case, and returns what it has left behind.
sub outcome
{
	my ($case) = @_;
	my $name = $case->{name};
	return {
		status => $case->{run}->status(60),
		output => $case->{run}->out,
		record => $session->must("SELECT concat_ws(': ', state, detail) FROM lease_runs WHERE name = '$name'"),
		unreleased => $session->must("SELECT count(*) FROM leases WHERE name IN ('$name', '$name-also') AND state IN ('held', 'expired')"),
		met_fault => met_fault($case) };
}

for my $row (@complete_runs)
{
	my ($options, @requests) = @$row;
	is_deeply([ requests(start(options => $options)) ], [ split ' ', "@requests" ], "the table has every request of: run $options");
}

my %lost_start = (fault => 'hang response', request => 'lease_run_start_per');
my @too_short = (start(%lost_start, options => '--once k --ttl 6', status => 69), start(%lost_start, options => '--once k --ttl 6 --wait 1min', status => 75));
my @cases;
for my $fault (@faults)    # the slowest first
{
	push @cases, start_row($fault, @$_) for @special_runs, reverse @complete_runs;
}

for my $case (@cases)
{
	my $title = "$case->{name}, run $case->{options}, $case->{fault} of $case->{request}";
	my $outcome = outcome($case);
	my $gave_up = $case->{may_give_up} && $outcome->{output} eq '';
	my %expected = $gave_up ? (status => 69, output => '', record => '') : (%$case{qw(status record)}, output => "ran\n");
	is_deeply($outcome, { %expected, unreleased => 0, met_fault => 1 }, "$title: " . ($gave_up ? 'no attempt is used' : 'the job runs once'))
	  or diag($case->{run}->err);
	if ($gave_up) { isnt($case->{run}->err, '', "$title: leasectl says why") }
	else { unlike($case->{run}->err, qr/lost|used up|could not (?:record|release)|transaction|warning: lease/, "$title: no false alarm") }
}

for my $command ([ 'watch job', qw(query lease_watch leases) ], [ 'ls --watch 1s', qw(query leases) ])
{
	my ($words, @requests) = @$command;
	for my $request (@requests)
	{
		push @relays, my $relay = Lease::Relay->new($node);
		$relay->order("fault drop response $request");
		my $watch = Lease::Ctl::start($node, split(' ', $words), { PGHOST => '127.0.0.1', PGPORT => $relay->{port} });
		Lease::Ctl::wait_for(sub { $watch->out || $watch->ends(0) });
		$watch->signal('TERM');
		like($watch->status . '|' . $watch->err, qr/\Akilled by 15\|leasectl: retrying: /, "$words reconnects after its first $request");
	}
}

for my $case (@too_short)
{
	my ($name, $title) = ($case->{name}, "run $case->{options}, whose lease expires before the start can be repeated");
	is_deeply(outcome($case), { status => $case->{status}, output => '', record => 'lost', unreleased => 1, met_fault => 1 }, "$title: the run is lost");
	my $advice = qq{leasectl: the command was not started, but an attempt for the key "k" may be used up; to check, run: leasectl runs "$name"\n}
	  . qq{leasectl: if no other attempt has run the job, start it again after: leasectl forget "$name" "k"\n};
	like($case->{run}->err, qr/\Q$advice\E(?:.* was interrupted; .*\n.* has used up its attempts .*\n)?\z/, "$title: leasectl says how to rerun the job");
	Lease::Ctl::run($node, 'forget', $name, 'k');
	is_deeply([ Lease::Ctl::run($node, 'run', $name, qw(--once k echo ran)) ], [ 0, "ran\n", '' ], "$title: the advice works");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
