# leasectl run in the recovery period of a promoted standby, with the extension and the hosted script. A job without
# --wait is delayed and runs once, however slow its machines are. All cases share one period, which the test shortens.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Queue qw(eventually);
use Lease::Relay;
use Lease::Session;
use Test::More;

my @forms = qw(extension hosted);
my $old = Lease::Node::with_both_forms('old', streaming => 1, max_connections => 200, 'lease.failover_grace' => '10 min');
$old->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '10 min'); CREATE ROLE blind LOGIN});
my $node = Lease::Node::standby_of($old, 'new');
$old->safe_psql($_, q{
	REVOKE SELECT ON leases FROM PUBLIC;
	SELECT lease_try('stale', 'old', '12 s'), lease_try(n, 'old', '1 h') FROM unnest('{paused,released,finishing}'::text[]) AS n}) for @forms;
$old->wait_for_catchup($node, 'replay', $old->lsn('insert'));
$old->stop('immediate');
$node->promote;

my %look = map { $_ => Lease::Session->connect($node, database => $_) } @forms;
my $reason = qr/the server grants no leases for another \d+ s, because it is recovering from a failover or crash/;
my (@relays, @frozen, %runs);
END { local $? = $?; $_->stop for @relays; $_->signal('CONT') for @frozen }

sub relay { push @relays, Lease::Relay->new($node); return $relays[-1] }

# Starts a machine that prints "ran", unless the case has a script.
sub start
{
	my ($form, $arguments, %case) = @_;
	my %env = (PGDATABASE => $form, PGAPPNAME => 'machine ' . $arguments =~ s/ .*//r, PGCONNECT_TIMEOUT => 10);
	@env{qw(PGHOST PGPORT)} = ('127.0.0.1', $case{relay}{port}) if $case{relay};
	my $run = Lease::Ctl::start($node, 'run', split(' ', $arguments), qw(-- sh -c), $case{script} // 'echo ran', \%env);
	$run->{relay} = $case{relay};
	return $run;
}

# Adds a machine to a case, and returns when it sleeps.
sub delay
{
	my ($case, $form, @arguments) = @_;
	push @{ $runs{$form}{$case} }, my $run = start($form, @arguments);
	Lease::Ctl::wait_for(sub { $run->err =~ /is delayed/ }) or die "$case is not delayed: " . $run->err;
	return $run;
}

# Does the same, and then suspends the machine.
sub freeze
{
	my (@arguments) = @_;
	push @frozen, my $run = delay(@arguments);
	return $run->signal('STOP');
}

sub outcome { my (@machines) = @_; return join ' ', sort map { $_->status(90) . $_->out =~ s/\n//r } @machines }
sub outcome_of { my ($form, $case) = @_; return outcome(@{ $runs{$form}{$case} }) }
sub lease { my ($form, $name, $columns) = @_; return $look{$form}->must("SELECT $columns FROM leases WHERE name = '$name'") }

for my $form (@forms)
{
	for my $options ('', '--once k', '--owner me', '--also other', '--note n', '-E 0')
	{
		my $run = start($form, "limited --wait 100ms $options");
		like(outcome($run) . $run->err, qr/\A69leasectl: lease "limited" was not acquired: $reason\n\z/, "$form: a wait that ends in the period fails [$options]");
	}
  SKIP:
	{
		skip 'pgbouncer is not installed', 2 if !Lease::Clients::works('pgbouncer', '--version');
		my $pooler = Lease::Pooler->start($node, transaction => 1, database => $form);
		for my $options ('', '--also other')
		{
			my $run = start($form, "limited --wait 300ms $options -d transaction -p " . $pooler->port);
			like(outcome($run) . $run->err, qr/\A69leasectl: lease "limited" was not acquired: $reason\n\z/, "$form: so does one that polls [$options]");
		}
		$pooler->stop;
	}
	my $stopped = delay('stopped', $form, 'stopped --once k');
	ok(eventually($look{$form}, q{SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'machine stopped'}), "$form: a delayed job has no connection");
	$stopped->signal('TERM');
	is($stopped->status(5), 143, "$form: TERM ends the delay");
}

# Each of these jobs has a machine nearby, one with a round trip of 300 ms, and one that is frozen.
my %jobs = (plain => '', stale => '', several => '--also also', shared => '--owner me', noted => '--note n', recorded => '--once k',
	periodic => '--once-per 1year --zone UTC');
my ($far, $away, $gone) = map { relay() } 1 .. 3;
$far->order('slow 0.3');
my %due;
for my $form (@forms)
{
	for my $name (sort keys %jobs)
	{
		push @{ $runs{$form}{$name} }, start($form, "$name $jobs{$name}", relay => $far);
		delay($name, $form, "$name $jobs{$name}");
		freeze("frozen $name", $form, "$name $jobs{$name}");
	}
	for my $name (map { "far$_" } 1 .. 2)
	{
		push @{ $runs{$form}{$name} }, start($form, $name, relay => $far) for 1 .. 3;
	}
	delay($_, $form, "keep$_ --keep $_") for qw(2s 10s 1h);
	$due{$form} = $look{$form}->must('SELECT now()');
	delay('away', $form, $_, relay => $away) for 'away', 'away_once --once k';
	delay('paused', $form, "paused $_") for '', '--once k';
	delay('paused', $form, 'pausing --once k --also paused');
	delay('paused later', $form, 'later --once k');
	push @{ $runs{$form}{'paused later'} }, start($form, 'later --wait 5min --keep 7d');
	delay('released', $form, 'released');
	$look{$form}->must(q{SELECT lease_release('released', 'old')});
	delay('blind', $form, 'blind -U blind');
	delay('keys', $form, "keys --once $_ --keep 1s", script => 'sleep 1; echo $LEASE_RUN_KEY') for qw(a a b b);
	for (1 .. 2)
	{
		delay('periods', $form, 'periods --once-per 1s', script => 'sleep 1; echo ran');
		my $key = $look{$form}->must(q{SELECT lease_period('1 s')});
		eventually($look{$form}, "SELECT lease_period('1 s') > '$key'") or die 'the period of the job does not end';
	}
	freeze($_, $form, "$_ --keep 1h", relay => relay()) for qw(overtaken finishing);
	freeze('unanswered', $form, 'unanswered --ttl 3s', relay => relay());
	freeze('unsure', $form, 'unsure --owner me', relay => relay());
	$runs{$form}{waiting} = [ start($form, 'waiting --wait 5min') ];
}
Lease::Ctl::wait_for(sub { $_->err }) or die 'a distant machine is not delayed' for grep { $_->{relay} } map { @$_ } map { values %$_ } values %runs;

# Every machine asks again within 10 s, and then wakes up at the new end.
my $shorter = q{SELECT ceil(extract(epoch FROM interval '10 min' - (lease_recovery_end() - now()))) + 12};
$look{hosted}->must(sprintf q{CALL lease_internal.configure('failover_grace', '%d s')}, $look{hosted}->must($shorter));
$node->append_conf('postgresql.conf', sprintf q{lease.failover_grace = '%d s'}, $look{extension}->must($shorter));
$node->reload;
$away->order('reject 20');
$runs{$_}{outlasting} = [ start($_, 'paused --wait 16s') ] for @forms;
if ($ENV{LONG})
{
	eventually($look{extension}, q{SELECT lease_recovery_end() < now() + '1 min'}) or die 'the server does not reload';
	delay('gone', $_, 'gone', relay => $gone) for @forms;
	$gone->order('cut');
}

# The relay holds back the refusal of these waits until the period has ended.
eventually($look{$_}, q{SELECT (lease_recovery_end() > now() + '3 s') IS NOT TRUE}) or die 'the period is not shortened' for @forms;
my %late;
for my $form (@forms)
{
	my $relay = relay();
	$relay->order('fault hang response lease_acquire');
	$late{$form} = start($form, 'late --wait 500ms', relay => $relay);
}
eventually($look{$_}, 'SELECT lease_recovery_end() IS NULL') or die 'the period does not end' for @forms;
$_->{relay}->order('thaw') for values %late;
is(outcome($late{$_}), '0ran', "$_: a job runs if the period ends together with its wait") for @forms;

for my $form (@forms)
{
	is(outcome_of($form, $_), '0ran', "$form: the job with --keep $_ runs") for qw(2s 10s 1h);
	is(lease($form, 'keep1h', "expiry - interval '1 h' BETWEEN timestamptz '$due{$form}' - interval '3 s' AND timestamptz '$due{$form}' + interval '3 s'"),
		't', "$form: --keep counts from when the job was due");
	is(lease($form, 'keep10s', 'expiry - acquired_at'), '00:00:05', "$form: but 5 s remain");
	is(lease($form, 'keep2s', q{expiry - acquired_at BETWEEN '2 s' AND '4.9 s'}), 't', "$form: a shorter one is not raised");
}
for my $form (@forms)
{
	eventually($look{$form}, q{SELECT now() > acquired_at + '5 s' FROM leases WHERE name = 'keep10s'}) or die 'no time passes';
	my $next = start($form, 'keep10s --keep 10s');
	is(outcome($next) . $next->err . lease($form, 'keep10s', 'expiry - acquired_at'), '0ran00:00:10', "$form: the next tick runs as usual");
}

for my $form (@forms)
{
	for my $name (sort keys %jobs)
	{
		my $skip = $jobs{$name} =~ /--once/ ? '0' : '75';
		like(outcome_of($form, $name), qr/\A(?:0ran 75|$skip 0ran)\z/, "$form, $name: one machine runs the job");
		$runs{$form}{"frozen $name"}[0]->signal('CONT');
		is(outcome_of($form, "frozen $name"), $skip, "$form, $name: the frozen machine skips it");
		like($_->err, qr/\Aleasectl: lease "$name" is delayed: $reason\n\z/, "$form, $name: a machine gives the reason once")
		  for map { @{ $runs{$form}{$_} } } $name, "frozen $name";
	}
	is(outcome_of($form, $_), '0ran 75 75', "$form: one of three distant machines runs a job") for qw(far1 far2);
	is(outcome_of($form, 'paused'), '75 75 75', "$form: a lease that was held before the failover causes a skip");
	is(outcome_of($form, 'paused later'), '0ran 75', "$form: so does a pause that has waited for the end of the period");
	is(outcome_of($form, 'released'), '75', "$form: so does a release in the period");
	is(outcome_of($form, 'outlasting'), '75', "$form: a wait that outlasts the period is an ordinary conflict");
	is(outcome_of($form, 'waiting'), '0ran', "$form: a waiter gets its lease");
	is(outcome_of($form, 'away'), '0ran 0ran', "$form: a job outlasts an outage at the end of the period");
	is(join('', sort map { $_->status; $_->out } @{ $runs{$form}{keys} }), "a\nb\n", "$form: two keys that have piled up run once each");
	is(outcome_of($form, 'periods'), '0ran 0ran', "$form: so do two periods");
	like(outcome_of($form, 'blind') . $runs{$form}{blind}[0]->err, qr/\A77.*permission denied for view leases.*an administrator can run: /s,
		"$form: a role that cannot see other machines' runs fails, and learns the remedy");
}

# These machines freeze between their check and their attempt.
my %meanwhile = (overtaken => q{lease_try('overtaken', 'other', '1 h'), lease_release('overtaken', 'other')}, finishing => q{lease_release('finishing', 'old')});
for my $form (@forms)
{
	for my $name (sort keys %meanwhile)
	{
		my ($run) = @{ $runs{$form}{$name} };
		$run->{relay}->order('fault hang response leases');
		$run->signal('CONT');
		eventually($look{$form}, qq{SELECT count(*) = 1 FROM pg_stat_activity WHERE application_name = 'machine $name' AND state = 'idle' AND query ~ 'takeovers'})
		  or die 'the machine makes no check';
		$look{$form}->must("SELECT $meanwhile{$name}");
		$run->{relay}->order('thaw');
		is(outcome($run), '75', "$form, $name: a run just before the attempt causes a skip");
		is(lease($form, $name, 'state, grants'), 'free|2', "$form, $name: which releases the lease without --keep");
	}

	# The response to the grant is lost. The next connection takes longer than the shorter TTL.
	for my $run (map { @{ $runs{$form}{$_} } } qw(unanswered unsure))
	{
		$run->{relay}->order($_) for 'swallow \.lease_(try|acquire)\(', 'slow_logins 3.5';
		$run->signal('CONT');
	}
}
for my $form (@forms)
{
	is(outcome_of($form, 'unanswered'), '0ran', "$form: a job is not skipped because of its own lost grant");
	is(lease($form, 'unanswered', 'takeovers'), 1, "$form: although that has expired");
	is(outcome_of($form, 'unsure'), '69', "$form: with --owner, a lost grant fails loudly");
	is(outcome_of($form, 'gone'), '69', "$form: so does an outage of a minute") if $ENV{LONG};

	my $skipped = start($form, 'paused', relay => relay());
	is(outcome($skipped) . '|' . $skipped->{relay}->order('requests'), '75|connect query lease_try ', "$form: outside a period, a skipped job needs no request after its attempt");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
