# Scenarios about holders and waiters that go silent. Nobody may have to wait for them for long, and a holder that is
# only slow must not be ended.
package Conformance::Scenarios::Silence;

use strict;
use warnings;

use Time::HiRes qw(time);

my $min_silence = 10;    # seconds after which the server ends an idle fence, if the TTL is shorter
my @options = (libraries => '1.12', since => '1.12');
my @run = (once => 'key', attempts => 2);

# Returns the application's role. The owner of the hosted script cannot end the sessions of a superuser.
sub application_role
{
	my ($s) = @_;
	my $role = $s->role('app');
	$s->sql("GRANT $role TO tenant") if $ENV{HOSTED};
	return $role;
}

sub open_fence
{
	my ($jobs, $id, @how) = @_;
	$jobs->hold($id, @how);
	$jobs->order(fence => $id);
	return $jobs->latest(did => $id);
}

# One holder freezes, and another loses its network, each inside fenced transactions.
sub take_over
{
	my ($s, $role, $server) = @_;
	my $relay = $s->new_relay($server);
	my ($successor, $frozen) = map { $s->jobs(PGUSER => $role) } 1, 2;
	my $cut_off = $s->jobs(PGUSER => $role, PGHOST => '127.0.0.1', PGPORT => $relay->{port});
	my %calls = (single => [], list => [ name => 'a,b' ], run => \@run);
	my %holders = (single => $frozen, list => $cut_off, run => $frozen);
	for my $id (sort keys %calls)
	{
		open_fence($holders{$id}, $id, @{ $calls{$id} }, ttl => 6);
		$successor->run($id, @{ $calls{$id} }, wait => 150);
	}
	$frozen->{probe}->signal('STOP');
	$relay->order('freeze');
	my $silent_since = time;
	$s->within(3, $successor->latest(held => sort keys %calls) - $silent_since - $min_silence, "after $min_silence s, the successors start");
	$successor->finish(sort keys %calls);
	return $s->expect_is($s->run_states, 'lost succeeded', 'the runs, after the rollback of the first finish()');
}

my %scenarios = (
	180 => [ 'a successor takes over from a holder that goes silent in a fenced transaction', 16, sub {
		my ($s) = @_;
		take_over($s, application_role($s), $s->{node});
	}, @options, load => 0.5 ],
	181 => [ 'a successor takes over from a silent holder behind pgbouncer', 16, sub {
		my ($s) = @_;
		my $role = application_role($s);
		$s->use_pooler(6, user => $role);
		take_over($s, $role, $s->{pooler});
	}, @options, load => 0.5 ],
	182 => [ 'a healthy holder keeps an idle fenced transaction, also after its callback has returned', 18, sub {
		my ($s) = @_;
		my $role = application_role($s);
		my ($jobs, $rival) = map { $s->jobs(PGUSER => $role) } 1, 2;
		my %calls = (working => [], single => [], list => [ name => 'a,b' ], run => \@run);
		my @returned = qw(single list run);
		for my $id (sort keys %calls)
		{
			open_fence($jobs, $id, @{ $calls{$id} }, ttl => 6);
			$rival->run($id, @{ $calls{$id} }, wait => 150);
		}
		$jobs->finish(@returned);
		$s->pause($min_silence + 3);
		$s->expect_is($s->held, 5, 'leases that are held');
		$s->expect(!$rival->clock(held => $_), "the rival of $_ waits") for sort keys %calls;

		my $committed = $jobs->order(commit => sort keys %calls);
		$jobs->finish('working');
		$s->within(3, $rival->latest(held => qw(working single list)) - $committed, 'the rivals start');
		$rival->ends('busy', 'run');
		$s->expect_is($s->run_states, 'succeeded', 'the runs');
		$s->expect_is($s->sql('SELECT sum(takeovers) FROM leases'), 0, 'takeovers');
	}, libraries => '1.12', load => 0.5 ],
	183 => [ 'rivals do not end a short pause, a long statement, a busy transaction or an open acquisition', 16, sub {
		my ($s) = @_;
		my $role = application_role($s);
		my ($paused, $rival) = map { $s->jobs(PGUSER => $role) } 1, 2;
		$_->runs('done', 'first') for $paused, $rival;    # The busy transaction would idle while a JVM starts.
		my %sessions = map { $_ => $s->session(user => $role) } qw(long busy open);
		for my $name (qw(long busy))
		{
			$sessions{$name}->must("SELECT lease_try('$name', 'holder', '3 s')");
			$sessions{$name}->must("BEGIN; SELECT lease_fence('$name', lease_token('$name', 'holder'))");
		}
		$sessions{open}->must(q{BEGIN; SELECT lease_fence('open', lease_token('open', 'holder')) WHERE lease_try('open', 'holder', '3 s')});
		$sessions{long}->send('SELECT pg_sleep(' . ($min_silence + 3) . ')');
		$rival->run($_, wait => 150) for sort keys %sessions;

		open_fence($paused, 'paused', @run, ttl => 3);
		$paused->{probe}->signal('STOP');
		$rival->run('paused', @run, wait => 150);
		$s->wait_until(sub { $s->sql(q{SELECT state FROM leases WHERE name = 'paused'}) eq 'expired' }, 'the lease expires');
		$s->pause(1);
		$paused->order(commit => 'paused');
		$paused->{probe}->signal('CONT');
		$s->wait_until(sub { $sessions{busy}->must('SELECT 1') && $sessions{long}->done }, 'the long statement ends');

		$s->expect_is($sessions{long}->answer->{message}, '', 'the error of the long statement');
		$_->must('COMMIT') for values %sessions;
		$rival->finish(sort keys %sessions);
		$rival->ends('busy', 'paused');
		$s->expect_is($s->run_states, 'succeeded', 'the run of the paused holder');
	}, load => 0.5 ],
	184 => [ 'waiters that are killed delay their successor only for seconds, with default settings', 8, sub {
		my ($s) = @_;
		$s->configure(client_connection_check_interval => 0);
		my @processes = map { $s->jobs } 1 .. 3;
		my ($single, $list, $successor) = @processes;
		$s->hold;
		for my $place (1 .. 3)
		{
			$processes[ $place - 1 ]->run('job', name => $place == 2 ? 'job,other' : 'job', wait => 150);
			$s->wait_until(sub { $s->waiting == $place }, 'the next waiter queues', $s->time_to_start);
		}
		$s->expect_is($s->blocking, $ENV{HOSTED} ? 0 : 3, 'waiters that block');
		$_->{probe}->kill_it for $single, $list;
		$s->release;
		my $released = time;
		$s->within(2, $successor->latest(held => 'job') - $released - 3, 'after 3 s, the successor starts');
	}, @options, load => 0.5 ],
	185 => [ 'an attempt that was given up is not delivered after its release', 14, sub {
		my ($s) = @_;
		my $relay = $s->relay;
		my $jobs = $s->jobs(PGSSLMODE => 'disable');
		$jobs->runs('done', 'first');
		my $sessions = $s->sql(q{SELECT array_agg(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name <> 'harness'});
		$relay->order('stall');
		$jobs->run('job', ttl => 36_000, wait => 60);
		$jobs->finish('job');
		$jobs->close_leases;
		$s->kill_probes;
		$relay->order('retransmit');
		$s->wait_until(sub { !$s->sessions("pid = ANY ('$sessions')") }, 'the server has read all that arrives');
		$s->expect_is($s->held, 0, 'leases that are held');
	}, libraries => '1.12', needs => 'resets', load => 0.1 ],
);

sub scenarios { return %scenarios }

1;
