# Scenarios about calls in the recovery period of a promoted standby.
package Conformance::Scenarios::Periods;

use strict;
use warnings;

use Time::HiRes qw(time);

my $period = 'the server grants no leases for another';
my @daily = (once_per => 86_400, zone => 'UTC', start => (int(time) + 43_200) % 86_400);    # No test sees this period end.
my @options = (restarts => 1, libraries => '1.11', since => '1.10');

sub starts { my ($id, @machines) = @_; return map { $_->clock(held => $id) // () } @machines }

my %scenarios = (
	125 => [ 'after a failover, a holder continues, and a periodic job runs once after the period, even if a machine is frozen', 18, sub {
		my ($s) = @_;
		my @machines = map { $s->jobs } 1 .. 3;
		my ($first, undef, $frozen) = @machines;
		$first->hold('holder', ttl => 30);
		$s->hold('paused');
		my $end = $s->fail_over;
		my @ids = map { "job$_" } 1 .. 10;    # Most of these share a batch.
		for my $jobs (@machines)
		{
			$jobs->run($_, @daily) for @ids;
			$jobs->order(return => @ids);
		}
		$first->run('paused', @daily);
		for my $id (@ids) { $_->says(qq{lease "$id" is delayed: $period}) for @machines }
		$frozen->{probe}->signal('STOP');
		$s->expect_is($s->all_waiting, 0, 'sessions that wait on the server');
		$first->run('waiting', wait => 150, keep => 3600);
		$first->run('behind', name => 'waiting', @daily);
		$s->await_renewal('holder');
		$first->finish(qw(waiting holder));
		$first->ends('busy', qw(paused behind));
		$_->ends('done|busy', @ids) for @machines[ 0, 1 ];
		$frozen->{probe}->signal('CONT');
		$frozen->ends('busy', @ids);
		for my $id (@ids)
		{
			my @starts = starts($id, @machines);
			$s->expect_is(scalar @starts, 1, "machines that run job $id");
			$s->expect($starts[0] >= $end, "job $id starts after the period");
		}
		$s->expect_is(scalar $first->messages_like('"job1" is delayed'), 1, 'warnings about the delay');
	}, @options, load => 0.5 ],
	134 => [ 'two periods of a job that pile up both run once, although the server is away when they wake', 22, sub {
		my ($s) = @_;
		$s->relay;
		my @machines = map { $s->jobs } 1, 2;
		$_->runs('done', 'first') for @machines;    # A JVM's first call can take longer than a period of the job.
		my $end = $s->fail_over;
		my $key = sub { $s->sql(q{SELECT lease_period('4 s')}) };
		for my $id (qw(earlier later))
		{
			my $last = $key->();
			$s->wait_until(sub { $key->() ne $last }, 'a period of the job begins');
			$_->run($id, name => 'job', once_per => 4) for @machines;
			my $delays = $id eq 'earlier' ? 1 : 2;
			$s->wait_until(sub { $_->messages_like('"job" is delayed') == $delays }, "the $id call is delayed") for @machines;
		}
		$s->relay->order($_) for 'reject ' . ($end + 6 - time), 'break';

		$s->wait_until(sub { map { starts($_, @machines) } qw(earlier later) }, 'one period starts', 60);
		my ($running, $next) = starts('earlier', @machines) ? qw(earlier later) : qw(later earlier);
		$_->ends('busy', $running) for grep { !$_->clock(held => $running) } @machines;
		$s->expect(!$_->clock(end => $next), 'the other period waits') for @machines;
		$_->order(return => $running, $next) for @machines;
		$_->ends('done|busy', $running, $next) for @machines;
		$s->expect_is(scalar(() = starts($_, @machines)), 1, "machines that run the $_ period") for $running, $next;
		$s->expect_is($s->run_states, 'succeeded succeeded', 'the runs');
	}, @options, load => 0.25 ],
	129 => [ 'in a recovery period, other calls fail as in an outage, acquire reports the end, and a delayed job can be stopped', 14, sub {
		my ($s) = @_;
		my ($jobs, $closing) = ($s->jobs, $s->jobs(PROBE_WAITS => 0));
		$s->hold('held');
		my $end = $s->fail_over;
		$jobs->run('main', @daily) if $s->{language}{cancels};
		$closing->run('closed', @daily);

		my %calls = (
			plain => [], held => [], list => [ name => 'list,more' ], keep => [ keep => 60 ], once => [ once => 'key' ],
			limited => [ wait => 1 ], periodic => [ @daily, wait => 1 ], map { ("behind$_" => [ name => 'limited', wait => 0.5 ]) } 1, 2);
		$jobs->run($_, @{ $calls{$_} }) for reverse sort keys %calls;
		$jobs->ends('error 57P03', sort keys %calls);
		$jobs->says(qq{lease "$_" was not acquired: $period}) for qw(plain once limited periodic);

		$jobs->{probe}->say_line("acquire asked$_ asked wait=$_") for 0, 1;
		for my $id (qw(asked0 asked1))
		{
			my ($outcome, $reported) = split ' ', $jobs->value(end => $id);
			$s->expect_is($outcome, 'recovering', "the outcome of $id");
			$s->within(1, abs($reported - $end), "$id reports the end of the period");
		}

		if ($s->{language}{cancels})
		{
			$jobs->says('lease "main" is delayed');
			$jobs->order(cancel => 'main');
			$jobs->ends('busy', 'main');
		}
		$closing->runs('error 57P03', 'polling', wait => 0.5);
		$closing->says('lease "closed" is delayed');
		$closing->close_leases;
		$closing->ends('busy|error.*', 'closed');
		$s->expect($s->sql('SELECT lease_recovery_end()'), 'all of that happens during the period');

		$jobs->runs('busy', 'outlasting', name => 'held', wait => $end + 2 - time);
		$jobs->{probe}->say_line('acquire taken held wait=0');
		$jobs->ends('busy', 'taken');
		$jobs->runs('done', 'later');
		$s->expect_is($s->sql(q{SELECT string_agg(name, ' ' ORDER BY name) FROM leases}), 'held later', 'leases that were ever acquired');
		$s->expect_is($s->run_states, '', 'the runs');
	}, @options, load => 0.25 ],
	135 => [ 'lowering failover_grace ends the period for a waiter and a delayed job', 12, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$s->hold('held');
		$s->fail_over('10 min');
		$jobs->run('delayed', @daily);
		$jobs->run('waiting', wait => 150);
		$jobs->says('lease "delayed" is delayed');    # On a loaded machine, a JVM's first call could use up the short wait.
		$jobs->run('held', wait => 8);
		$s->wait_until(sub { $s->all_waiting == 2 }, 'the waiters queue');
		$s->set_failover_grace('0');
		$jobs->finish(qw(waiting delayed));
		$jobs->ends('busy', 'held');
	}, @options, since => '1.11', load => 0.1 ],
	130 => [ 'outside a recovery period, a job takes two statements, and a skipped one takes one', 2, sub {
		my ($s) = @_;
		my $jobs = $s->jobs(PROBE_CONNECTIONS => 1);
		my $statements = sub { $s->logged('LOG: +(?:statement|execute)') };
		$s->hold('taken');
		$jobs->runs('done', 'connects');
		for my $case ([ done => 'free', 2 ], [ busy => 'taken', 1 ])
		{
			my ($outcome, $id, $count) = @$case;
			my $before = $statements->();
			$jobs->runs($outcome, $id);
			$s->expect_is($statements->() - $before, $count, "statements of job $id");
		}
	}, load => 0.25 ],
);

sub scenarios { return %scenarios }

1;
