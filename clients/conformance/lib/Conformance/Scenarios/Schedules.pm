# Scenarios about `schedule`. test/server/runs/086_schedule.pl covers the server's decisions in detail.
package Conformance::Scenarios::Schedules;

use strict;
use warnings;

use IPC::Run;
use Time::HiRes qw(time);

my @options = (libraries => '1.12', since => '1.12');
my @daily = (once_per => 86_400, zone => 'UTC', start => (int(time) + 43_200) % 86_400);    # No test sees this period end.

sub states { my ($s, $name) = @_; return $s->sql("SELECT string_agg(state, ' ' ORDER BY token) FROM lease_runs WHERE name = '$name'") }
sub looks { my ($s) = @_; return $s->calls('dist_lock_schedule') }

sub await_states
{
	my ($s, $name, $states, $seconds) = @_;
	return $s->wait_until(sub { states($s, $name) eq $states }, "the runs of $name are: $states", $seconds // 60);
}

# Returns the seconds from the end of an attempt, or from the start of a lost one, to the start of the next.
sub pause_after
{
	my ($s, $name, $attempt) = @_;
	return $s->sql(<<"SQL");
SELECT extract(epoch FROM next.started_at - COALESCE(r.finished_at, r.started_at))
  FROM lease_runs AS r JOIN lease_runs AS next USING (name, key) WHERE name = '$name' AND r.attempt = $attempt AND next.attempt = $attempt + 1
SQL
}

sub expect_pause
{
	my ($s, $name, $attempt, $seconds) = @_;
	my $pause = pause_after($s, $name, $attempt);
	$s->expect($pause >= $seconds, "a pause of $seconds s after attempt $attempt, not $pause");
	return $s->within(1.5, $pause - $seconds, 'after its pause, the retry starts');
}

# Returns processes that have already connected, because a JVM's first call is slow.
sub warm_processes
{
	my ($s, $count) = @_;
	my @processes = map { $s->jobs } 1 .. $count;
	$_->runs('done', 'first') for @processes;
	return @processes;
}

sub says_once
{
	my ($s, $jobs, $pattern) = @_;
	$s->wait_until(sub { $jobs->messages_like($pattern) }, "the library logs: $pattern");
	return $s->expect_is(scalar $jobs->messages_like($pattern), 1, "messages like $pattern");
}

# Replaces the process that runs the job, twice. Each new process starts only after the old one has received the signal.
sub deploy
{
	my ($s, $signal, $state) = @_;
	my @schedule = (@daily, attempts => 3, retry_after => 3, ttl => 6);
	for my $attempt (1, 2)
	{
		my $jobs = $s->jobs;
		$jobs->schedule('job', @schedule);
		$s->expect($jobs->value(held => 'job') =~ / $attempt$/, "a new process starts attempt $attempt");
		$jobs->{probe}->signal($signal);
		$s->wait_until(sub { $jobs->{probe}->has_exited }, 'the process exits');
	}
	my $jobs = $s->jobs;
	$jobs->schedule('job', @schedule);
	$jobs->order(return => 'job');
	await_states($s, 'job', "$state $state succeeded");
	$s->expect(pause_after($s, 'job', $_) >= 3, "the pause follows attempt $_") for 1, 2;
	return;
}

sub leasectl
{
	my ($s, $name, $command) = @_;
	my %period = @daily;
	IPC::Run::run([ 'leasectl', 'run', $name, '-d', $s->{node}->connstr($s->{database}), qw(--once-per 1d --zone UTC),
			'--start', "$period{start}s", qw(--attempts 3 --retry-after 30s --), $command ], '<', \undef, '>&', \my $output);
	return $? >> 8;
}

my %scenarios = (
	160 => [ 'a schedule catches up on the current period, starts the next one on time, and then sleeps', 12, sub {
		my ($s) = @_;
		my @processes = warm_processes($s, 2);
		my @soon = (once_per => 3600, start => (int(time) + 6) % 3600);
		for my $jobs (@processes)
		{
			$jobs->schedule('new', @daily, attempts => 2);
			$jobs->schedule('soon', @soon, attempts => 2, within => 600);
			$jobs->order(return => qw(new soon));
		}
		await_states($s, $_, 'succeeded') for qw(new soon);
		my $delay = $s->sql(q{SELECT extract(epoch FROM started_at - period_start) FROM lease_runs WHERE name = 'soon'});
		$s->expect($delay >= 0, "the job starts with its period, not $delay s after that");
		$s->within(1, $delay, 'the job starts');

		$s->pause(1.5);
		my $looks = looks($s);
		$s->pause(2);
		$s->expect(looks($s) <= $looks + 2, 'sleeping schedules do not poll');
		$s->expect_is($s->held + $s->all_waiting, 0, 'leases and places');
		$s->expect_is($s->run_states, 'succeeded succeeded', 'all runs');
		$s->expect_is(scalar $_->messages_like('"new"'), 0, 'messages about a job that went well') for @processes;
	}, @options, load => 0.5 ],
	161 => [ 'a schedule retries after its pause, until the attempts are used up', 8, sub {
		my ($s) = @_;
		my ($jobs) = warm_processes($s, 1);
		$jobs->schedule('job', @daily, attempts => 3, retry_after => 1.5);
		$jobs->order(fail => ('job') x 3);
		$jobs->schedule('default', once_per => 20, start => int(time) % 20, attempts => 2);
		$jobs->order($_ => 'default') for qw(fail return);
		await_states($s, 'default', 'failed succeeded');
		expect_pause($s, 'default', 1, 2);
		says_once($s, $jobs, 'of lease "job" is skipped, because it has no attempts left');
		$s->expect_is(states($s, 'job'), 'failed failed failed', 'the runs');
		expect_pause($s, 'job', $_, 1.5) for 1, 2;
		says_once($s, $jobs, qq{attempt $_ of key "[^"]+" of lease "job" has failed: .*the work failed}) for 1 .. 3;
		$s->expect(!$jobs->clock(end => 'job'), 'the schedule goes on');
	}, @options, load => 0.25 ],
	162 => [ 'a scheduled job survives a rolling deployment by SIGTERM', 10, sub { deploy($_[0], TERM => 'failed') }, @options, load => 0.5 ],
	163 => [ 'a scheduled job survives a rolling deployment by SIGKILL', 16, sub { deploy($_[0], KILL => 'lost') }, @options, load => 0.5 ],
	164 => [ 'a schedule outlasts an outage, a busy lease, a pause by keep and a lost lease', 12, sub {
		my ($s) = @_;
		my $relay = $s->relay;
		my $jobs = $s->jobs;
		my @retries = (@daily, attempts => 2, retry_after => 1);
		$s->hold($_) for qw(busy paused);
		$s->sql(q{SELECT lease_release('paused', 'harness', '1 h'); UPDATE dist_lock SET acquired_at = now() - interval '1 h'});
		$relay->order('reject 600');
		$jobs->schedule($_, @retries, ttl => 6) for qw(busy lost);
		$jobs->says('could not schedule lease "lost", retrying: ');
		$relay->order('reject 0');

		$jobs->latest(held => 'lost');
		$s->break_it('lost');
		says_once($s, $jobs, 'attempt 1 of key "[^"]+" of lease "lost" has failed');
		$s->sql(q{UPDATE dist_lock SET expiry = now() + interval '6 s' WHERE name = 'paused'});
		$jobs->schedule('paused', @retries);
		says_once($s, $jobs, 'of lease "paused" is delayed, because the lease is paused by keep');
		says_once($s, $jobs, 'of lease "busy" is delayed, because the lease is still held');
		$s->release('busy');
		$jobs->order(return => qw(busy lost paused));
		await_states($s, $_, 'succeeded') for qw(busy paused);
		await_states($s, 'lost', 'lost succeeded');
	}, @options, load => 0.25 ],
	165 => [ 'a schedule fails at its start if no retry can help, and only logs that later', 6, sub {
		my ($s) = @_;
		my $jobs = $s->jobs(PGUSER => 'visitor');
		$jobs->schedule('zone', @daily, zone => 'Europe/Nowhere', attempts => 2);
		$jobs->schedule('pause', @daily, attempts => 2, retry_after => 60, within => 30);
		$jobs->ends('error 22023', qw(zone pause));

		$jobs->schedule('later', once_per => 2, attempts => 1);
		$jobs->order(return => ('later') x 100);
		$s->wait_until(sub { states($s, 'later') =~ /succeeded.*succeeded/ }, 'two periods succeed', 60);
		$s->sql('REVOKE EXECUTE ON FUNCTION lease_run_start_per FROM PUBLIC');
		$jobs->schedule('privilege', @daily, attempts => 2);
		$jobs->ends('error 42501', 'privilege');
		$jobs->says('could not schedule lease "later", retrying: ');
		my $states = states($s, 'later');
		$s->sql('GRANT EXECUTE ON FUNCTION lease_run_start_per TO PUBLIC');
		$s->wait_until(sub { length states($s, 'later') > length $states }, 'the job runs again');
	}, @options, load => 0.25 ],
	166 => [ 'on a database before version 1.12, a schedule says to update it', 2, sub {
		my ($s) = @_;
		$s->sql('ALTER FUNCTION dist_lock_schedule RENAME TO hidden') if $s->has_function('dist_lock_schedule');
		my $jobs = $s->jobs;
		$jobs->schedule('job', @daily, attempts => 2);
		$jobs->ends('error 42704', 'job');
		$jobs->says('schedule needs lease 1.12 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql');
	}, libraries => '1.12', load => 0.25 ],
	167 => [ 'schedules continue after a restart and a failover of the database', 16, sub {
		my ($s) = @_;
		my @processes = warm_processes($s, 2);
		for my $jobs (@processes)
		{
			$jobs->schedule('job', once_per => 2, attempts => 2, ttl => 4);
			$jobs->order(return => ('job') x 200);
		}
		my $succeeds_after = sub {
			my ($time) = @_;
			my $query = "SELECT count(*) FROM lease_runs WHERE succeeded AND started_at > to_timestamp($time)";
			return $s->wait_until(sub { $s->sql($query) }, 'a later period succeeds', 60);
		};
		$succeeds_after->(0);
		$s->restart_server;
		$succeeds_after->(time);
		my $end = $s->fail_over('8 s');
		$s->wait_until(sub { grep { $_->messages_like('is delayed.*recovering from a failover') } @processes }, 'the delay is logged');
		$succeeds_after->($end);
		$_->says('of lease "job" is skipped, because') for @processes;
		$s->expect_is($s->sql('SELECT count(*) - count(DISTINCT key) FROM lease_runs WHERE succeeded'), 0, 'repeated periods');
	}, @options, restarts => 1, load => 0.5 ],
	168 => [ 'behind pgbouncer, a job that outlasts its period is followed by the current one, and the others are logged', 12, sub {
		my ($s) = @_;
		$s->use_pooler(2);
		my ($slow, $other) = warm_processes($s, 2);
		my @schedule = (once_per => 2, attempts => 2);
		$slow->schedule('job', @schedule);
		$slow->latest(held => 'job');
		$other->schedule('job', @schedule);
		$other->says('of lease "job" is delayed, because the lease is still held');
		$other->says('has outlasted its period');
		$s->expect_is($s->run_states, 'running', 'the runs');
		$_->order(return => ('job') x 100) for $slow, $other;
		$slow->says('has outlasted its period');
		$s->wait_until(sub { $s->run_states =~ /^succeeded succeeded succeeded/ }, 'later periods succeed');
		$s->expect_is($s->sql('SELECT count(*) - count(DISTINCT key) FROM lease_runs'), 0, 'repeated periods');
		$s->expect_is($s->sql(q{SELECT count(*) FROM lease_runs WHERE started_at > period_end + interval '0.5 s'}), 0, 'periods that were made up');
	}, @options, load => 0.5 ],
	169 => [ 'a schedule shares keys, attempts and pauses with leasectl', 6, sub {
		my ($s) = @_;
		my ($jobs) = warm_processes($s, 1);
		my @schedule = (@daily, attempts => 3, retry_after => 2);
		$s->expect_is(leasectl($s, 'done', 'true'), 0, 'the status of a success');
		$s->expect_is(leasectl($s, 'failed', 'false'), 1, 'the status of a failure');
		$jobs->schedule($_, @schedule) for qw(done failed);
		$jobs->order(return => 'failed');
		await_states($s, 'failed', 'failed succeeded');
		expect_pause($s, 'failed', 1, 2);
		$s->expect_is(leasectl($s, 'failed', 'false'), 0, 'the status after the success of the schedule');

		$jobs->schedule('paused', @schedule, retry_after => 30);
		$jobs->order(fail => 'paused');
		await_states($s, 'paused', 'failed');
		$s->expect_is(leasectl($s, 'paused', 'true'), 75, 'the status during the pause');
		$s->expect_is(states($s, 'done'), 'succeeded', 'the runs of the job that leasectl has done');
	}, @options, load => 0.25 ],
	170 => [ '200 schedules that are due together need five connections', 10, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		my @ids = map { "job$_" } 1 .. 200;
		$jobs->schedule($_, @daily, attempts => 2) for @ids;
		$jobs->order(return => @ids);
		$s->wait_until(sub { $s->sql('SELECT count(*) FROM lease_runs WHERE succeeded') == @ids }, 'all succeed', 120);
		$s->used_connections(5);
	}, @options, load => 2 ],
	171 => [ 'a cancellation or close() ends a schedule, and an interrupted job is recorded as failed', 4, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->schedule($_, @daily, attempts => 2) for qw(cancelled closed running);
		$jobs->order(return => qw(cancelled closed));
		await_states($s, $_, 'succeeded') for qw(cancelled closed);
		$jobs->latest(held => 'running');
		my $cancelled = $jobs->order(cancel => 'cancelled');
		$s->within(1, $jobs->latest(end => 'cancelled') - $cancelled, 'a cancelled schedule ends');
		$s->expect(!$jobs->clock(end => 'closed'), 'the other schedules go on') if $s->{language}{cancels};    # stop() of C++ ends all.
		$jobs->close_leases;
		$s->expect_is(states($s, 'running'), 'failed', 'the record of the interrupted job');
		$jobs->ends('done', qw(cancelled closed running));
		$s->expect_is($s->held, 0, 'leases after close()');
	}, @options, load => 0.25 ],
	172 => [ 'a schedule looks once a minute, notices a forgotten run, and logs a skipped period once', 60, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->schedule('late', @daily, attempts => 2, within => 60);
		$jobs->says('of lease "late" is skipped, because the time that the option within allows has passed');
		$jobs->schedule('job', @daily, attempts => 2);
		$jobs->order(return => 'job');
		$s->wait_until(sub { looks($s) >= 4 && $s->run_states eq 'succeeded' }, 'the job succeeds, and its schedule looks again');
		$s->pause(1);
		my $looks = looks($s);
		$s->sql('SELECT lease_run_forget(name, key) FROM lease_runs');
		await_states($s, 'job', 'running', 90);
		$s->expect(looks($s) <= $looks + 4, 'each schedule has looked about once, and the job has started');
		says_once($s, $jobs, '"late" is skipped');
	}, @options, load => 0.1 ],
	173 => [ 'a slow process does not skip the pause after the failure of another', 8, sub {
		my ($s) = @_;
		my $relay = $s->relay;
		my ($jobs) = warm_processes($s, 1);
		my %period = @daily;
		$relay->order('slow 3');
		$jobs->schedule('job', %period, attempts => 2, retry_after => 600);
		$s->wait_until(sub { looks($s) && !$s->sessions(q{state = 'active'}) }, 'the server has said that the job is due');
		$s->sql("SELECT lease_run_finish('job', lease_try_once_per('job', 'harness', '1 min', '1 day', 'UTC', '$period{start} s', 2), false)");
		$s->release;
		$relay->order('thaw');
		$s->wait_until(sub { $s->grants == 2 && !$s->held }, 'the slow process acquires the lease, and releases it');
		$s->expect_is($s->run_states, 'failed', 'the runs');
	}, @options, load => 0.25 ],
);

sub scenarios { return %scenarios }

1;
