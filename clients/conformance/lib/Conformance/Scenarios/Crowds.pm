# Scenarios about many leases and waiters in one process.
package Conformance::Scenarios::Crowds;

use strict;
use warnings;

use Time::HiRes qw(time);

my $long_ttl = 12;    # seconds; a batch of renewals has a sixth of it, also on a busy machine

# Returns jobs that hold the leases 1 to 1000. The ttls alternate.
sub thousand
{
	my ($s, @ttls) = @_;
	$s->configure(log_statement => 'none');
	my $jobs = $s->jobs;
	my @names = 1 .. 1000;
	while (my @some = splice @names, 0, 25)
	{
		$jobs->run($_, ttl => $ttls[ $_ % @ttls ]) for @some;
		$jobs->latest(held => @some);
	}
	return $jobs;
}

sub lock_rows
{
	my ($s, @names) = @_;
	return $s->begin(sprintf q{SELECT FROM dist_lock WHERE name = ANY ('{%s}') FOR UPDATE}, join ',', @names);
}

sub told_in_time
{
	my ($s, $jobs, @names) = @_;
	$jobs->latest(told => @names);
	my $expiries = $s->expiries;
	return $s->expect_is(join(' ', grep { $jobs->clock(told => $_) >= $expiries->{$_} } @names), '', 'told after the expiry');
}

sub others_are_held
{
	my ($s, $jobs, @lost) = @_;
	$s->wait_until(sub { $s->held <= 1000 - @lost }, 'the lost leases have ended');
	$s->expect_is(join(' ', grep { $jobs->clock(told => $_) } 1 .. 1000), "@lost", 'the works that are told');
	$s->expect_is($s->held, 1000 - @lost, 'leases that are held');
	return $s->used_connections(6);
}

sub one_is_broken
{
	my ($s) = @_;
	my $jobs = thousand($s, $long_ttl, $long_ttl + 2);
	$s->break_it(500);
	$jobs->latest(told => 500);
	$s->terminate_sessions;
	$s->pause($long_ttl + 2);
	$s->expect_is($s->sql(qq{SELECT count(*) FROM leases WHERE state = 'held' AND expiry - renewed_at = '$long_ttl s'}), 499, 'leases with the first ttl');
	others_are_held($s, $jobs, 500);
	$jobs->finish(1 .. 30);
	return $s->wait_until(sub { $s->sql(q{SELECT count(*) FROM leases WHERE last_end = 'released'}) == 30 }, 'the leases of 30 works are released');
}

sub one_is_locked
{
	my ($s) = @_;
	my $jobs = thousand($s, $long_ttl);
	my ($long, $brief) = map { lock_rows($s, $_) } 300, 600;
	my $due = $s->expiries->{600} - $long_ttl * 2 / 3;
	$s->pause($due + 1 - time);
	$brief->must('COMMIT');
	told_in_time($s, $jobs, 300);
	return others_are_held($s, $jobs, 300);
}

# Starts waiters whose work returns at once. They have queued when a later waiter has given up.
sub queue_up
{
	my ($jobs, @ids) = @_;
	$jobs->run($_, name => 'job', wait => 150) for @ids;
	$jobs->order(return => @ids);
	return $jobs->runs('busy', "after$ids[-1]", name => 'job', wait => 1);
}

sub processes_take_turns
{
	my ($s) = @_;
	my ($jobs, $other) = map { $s->jobs } 1, 2;
	$s->hold;
	queue_up($jobs, 1 .. 200);
	$s->wait_until(sub { $s->waiting == 1 }, 'one of them waits on the server');
	$other->run('job', wait => 150);
	$s->wait_until(sub { $s->waiting == 2 }, 'the other process queues');
	$s->release;
	$other->finish('job');
	$jobs->ends('done', 1 .. 200);
	my $earlier = grep { $jobs->value(held => $_) < $other->value(held => 'job') } 1 .. 200;
	$s->expect($earlier <= 10, "the other process is among the first 11, not after $earlier");
	return $s->used_connections(10);
}

my %scenarios = (
	37 => [ 'of 1,000 leases on six connections, only the broken one is lost', 20, \&one_is_broken, load => 1.5 ],
	38 => [ 'of 1,000 leases, only the one whose row stays locked is lost', 20, \&one_is_locked, load => 1.5 ],
	39 => [ '900 leases outlast a short table lock and 100 locked rows', 22, sub {
		my ($s) = @_;
		my $jobs = thousand($s, $long_ttl);
		$s->wait_until(sub { $s->sql("SELECT min(expiry) < now() + '$long_ttl s'::interval * 0.75 FROM leases") eq 't' }, 'a renewal is near');
		$s->sql("BEGIN; LOCK TABLE dist_lock; SELECT pg_sleep($long_ttl / 4.0); COMMIT");
		my $lock = lock_rows($s, 1 .. 100);
		told_in_time($s, $jobs, 1 .. 100);
		others_are_held($s, $jobs, 1 .. 100);
	}, load => 1.5 ],
	41 => [ 'each of 1,000 works is told in time when the network freezes', 16, sub {
		my ($s) = @_;
		my $relay = $s->relay;
		my $jobs = thousand($s, $long_ttl);
		$relay->order('freeze');
		told_in_time($s, $jobs, 1 .. 1000);
	}, load => 1.5 ],
	42 => [ '200 waiters share ten connections, and take turns with another process', 6, \&processes_take_turns, load => 1.5 ],
	43 => [ '200 waiters keep their order if the first and one in the middle give up', 15, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$s->hold;
		$jobs->run('first', name => 'job', wait => 12);
		$s->wait_until(sub { $s->waiting == 1 }, 'the first one queues');
		# Threads that start together arrive in any order. So the order is known only between groups.
		for my $group (0 .. 4)
		{
			$jobs->run('middle', name => 'job', wait => 6) if $group == 2;
			queue_up($jobs, map { 40 * $group + $_ } 0 .. 39);
		}
		$jobs->ends('busy', 'first', 'middle');
		$s->release;
		$jobs->ends('done', 0 .. 199);
		my @groups = map { int $_ / 40 } sort { $jobs->value(held => $a) <=> $jobs->value(held => $b) } 0 .. 199;
		$s->expect_is("@groups", join(' ', sort @groups), 'the order of the groups');
		$s->wait_until(sub { $s->held == 0 }, 'no grant is left');
		$s->expect_is($s->grants, 201, 'tenures');
	} ],
	44 => [ 'with four waits, 200 names that become free are taken within 2 s', 5, sub {
		my ($s) = @_;
		my $jobs = $s->jobs(PROBE_WAITS => 4);
		$s->hold($_) for 'job', 1 .. 200;
		$jobs->run($_, wait => 150) for 1 .. 200;
		$jobs->runs('busy', 'job', wait => 1);
		$s->wait_until(sub { $s->blocking == 4 }, 'four wait on the server');
		$s->sql(q{SELECT lease_release_all('harness')});
		my $freed = time;
		$s->within(2, $jobs->latest(held => 1 .. 200) - $freed, 'all run');
		$jobs->finish(1 .. 200);
		$s->used_connections(10);
	}, load => 2 ],
	45 => [ '1,000 leases and 200 waiters need only five server connections of pgbouncer', 46, sub {
		my ($s) = @_;
		$s->use_pooler(5);
		for my $part (\&one_is_broken, \&one_is_locked, \&processes_take_turns)
		{
			$part->($s);
			$s->kill_probes;
			$s->expect_is($s->ask_pool('SHOW lock_timeout'), '0 0 0 0 0', 'lock_timeout of the server connections');
			$s->sql(q{SELECT lease_break(name) FROM leases WHERE state = 'held'});
		}
	}, load => 1.5 ],
);

sub scenarios { return %scenarios }

1;
