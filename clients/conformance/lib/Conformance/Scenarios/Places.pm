# Scenarios about waiters that poll with a place, as they do by default behind pgbouncer in transaction mode.
package Conformance::Scenarios::Places;

use strict;
use warnings;

use Time::HiRes qw(time);

my @options = (libraries => '1.11', since => '1.11');

sub direct { my ($s) = @_; return (PGHOST => $s->{node}->host, PGPORT => $s->{node}->port, PGDATABASE => $s->{database}) }

# Lets each process wait for the lease "job", one after the other. Their jobs are named "job" too.
sub line_up
{
	my ($s, @processes) = @_;
	for my $jobs (@processes)
	{
		my $before = $s->waiting;
		$jobs->run('job', ttl => 30, wait => 150);
		$s->wait_until(sub { $s->waiting > $before }, 'the next waiter queues', $s->time_to_start);
	}
	return;
}

# Expects the processes to get the lease in this order.
sub serve
{
	my ($s, @processes) = @_;
	$_->order(return => 'job') for @processes;
	$_->ends('done', 'job') for @processes;
	my @tokens = map { $_->value(held => 'job') } @processes;
	return $s->expect_is("@tokens", join(' ', sort { $a <=> $b } @tokens), 'the tokens in the order of arrival');
}

my %scenarios = (
	150 => [ 'more waiters than pgbouncer has connections stop neither a leader nor a bystander', 10, sub {
		my ($s) = @_;
		$s->use_pooler(2);
		my @names = map { "name$_" } 1 .. 20;
		my ($leader, @processes) = map { $s->jobs } 1 .. 3;
		$leader->hold('leader', ttl => 9);
		$s->hold($_) for @names;
		for my $jobs (@processes) { $jobs->run($_, wait => 150) for @names }
		$s->wait_until(sub { $s->all_waiting == 2 * @names }, 'all have a place');
		$s->expect_is($s->ask_pool('SELECT 1'), '1 1', 'both server connections serve a bystander');

		my ($began, $polls) = (time, $s->calls('lease_poll'));
		$s->await_renewal('leader') for 1, 2;
		my $rate = ($s->calls('lease_poll') - $polls) / (time - $began);
		$s->expect($rate < 5 * @names, "the polls of a process share statements, of which there are $rate a second");

		$s->sql(q{SELECT lease_release_all('harness')});
		$_->order(return => @names) for @processes;
		$_->ends('done', @names) for @processes;
		$leader->finish('leader');
		$s->expect_is($s->calls('lease_acquire\w*'), 0, 'blocking calls');
	}, @options ],
	151 => [ 'a leader and five waiters keep their order through a pause and a restart of pgbouncer', 16, sub {
		my ($s) = @_;
		$s->use_pooler(2);
		my ($leader, @waiters) = map { $s->jobs } 1 .. 6;
		$leader->hold('job', ttl => 30);
		line_up($s, @waiters);

		$s->{console}->must('PAUSE');
		$s->wait_until(sub { !$s->waiting }, 'the places lapse');
		$s->{console}->must('RESUME');
		$s->wait_until(sub { $s->waiting == 5 }, 'the places are restored');

		my $restarted = $s->sql('SELECT now()');
		$s->restart_pooler;
		$s->await_renewal('job');
		$s->wait_until(sub { $s->connections > 5 && $s->waiting == 5 }, 'the waiters are back');
		$s->expect_is($s->sql("SELECT count(*) FROM lease_waiters WHERE kind = 'acquire' AND since < '$restarted'"), 5, 'waiters with their old place');
		$s->expect(!$leader->clock(told => 'job'), 'the leader is not told to stop');
		serve($s, $leader, @waiters);
	}, @options, load => 1.5 ],
	152 => [ 'pooled and direct waiters are served in the order of their arrival', 6, sub {
		my ($s) = @_;
		$s->use_pooler(2);
		my @waiters = map { $s->jobs($_ eq 'direct' ? direct($s) : ()) } qw(direct pooled direct pooled);
		$s->hold;
		line_up($s, @waiters);
		$s->expect_is($s->blocking, 2, 'waiters that block');
		$s->release;
		serve($s, @waiters);
	}, @options, blocking => 1 ],
	153 => [ 'behind pgbouncer, a hand-over and a list reach their waiters, and one that leaves or dies makes room', 12, sub {
		my ($s) = @_;
		$s->use_pooler(2);
		my ($holder, $successor, $killed) = map { $s->jobs } 1 .. 3;
		$holder->hold('job', ttl => 30);
		for my $names ('job', 'job,other')
		{
			$successor->runs('busy', "late-$names", name => $names, wait => 1);
			$s->expect_is($s->all_waiting, 0, 'places after the end of a wait');
			$s->expect_is($s->logged('WARNING'), 0, 'warnings of the server');
		}
		line_up($s, $successor, $killed);
		$holder->order(hand_over => 'job');
		$holder->finish('job');
		$successor->latest(held => 'job');
		$s->expect_is($s->sql(q{SELECT ttl FROM dist_lock WHERE name = 'job'}), '00:00:30', 'the ttl of the successor');

		$holder->run('list', name => 'job,other', wait => 150);
		$s->wait_until(sub { $s->waiting == 2 }, 'the list has a place');
		$killed->{probe}->kill_it;
		$successor->finish('job');
		my $freed = time;
		$s->within(2, $holder->latest(held => 'list') - $freed - 3, 'after 3 s, the list gets its leases');

		$successor->run('closed', name => 'job', wait => 150);
		$s->wait_until(sub { $s->waiting }, 'it queues');
		$successor->close_leases;
		$s->expect_is($s->waiting, 0, 'places after close()');
		$holder->finish('list');
		$s->expect_is($s->calls('lease_acquire\w*'), 0, 'blocking calls');
	}, @options ],
	154 => [ q{the manual's semaphore is fair behind pgbouncer}, 6, sub {
		my ($s) = @_;
		$s->use_pooler(1);
		my @callers = map { $s->jobs } 1 .. 3;
		$s->hold($_) for qw(job slot);
		line_up($s, @callers);    # The lease "job" is the one for which callers queue before they look for a slot.
		$s->release;
		my $previous;
		for my $caller (@callers)
		{
			$caller->latest(held => 'job');
			$caller->runs('busy', 'early', name => 'slot');
			$previous ? $previous->finish('slot') : $s->release('slot');
			$caller->hold('slot');
			$caller->finish('job');
			$previous = $caller;
		}
		$previous->finish('slot');
	}, @options ],
	155 => [ 'behind pgbouncer, waits block if the option says so, or if the database cannot keep a place', 4, sub {
		my ($s) = @_;
		$s->use_pooler(3);
		$s->hold;
		my $chosen = $s->jobs(PROBE_WAITS => 1);
		line_up($s, $chosen);
		if ($s->has_function('lease_poll'))
		{
			$s->sql("ALTER FUNCTION $_ RENAME TO hidden_$_") for qw(lease_poll lease_poll_all);
		}
		my $usual = $s->jobs;
		line_up($s, $usual);
		$s->expect_is($s->blocking, 2, 'waiters that block');
		$s->release;
		serve($s, $chosen, $usual);
	}, libraries => '1.11' ],
	156 => [ 'a waiter beyond the limit has a place too, and a lost response costs it neither that nor the lease', 5, sub {
		my ($s) = @_;
		$s->relay;
		my ($list, $single, $blocking) = map { $s->jobs(PROBE_WAITS => $_) } 0, 0, 1;
		$s->hold;
		$list->run('job', name => 'job,other', wait => 150);
		$s->wait_until(sub { $s->waiting }, 'the list queues', $s->time_to_start);
		line_up($s, $single, $blocking);
		$s->expect_is($s->blocking, 1, 'waiters that block');
		for my $owner (map { ":$_->{probe}{pid}:" } $list, $single)
		{
			my $logins = $s->logged('connection authorized');
			$s->lose_answer_about($owner);
			$s->wait_until(sub { $s->logged('connection authorized') > $logins }, 'a poll has lost its response');
			my $mentions = $s->logged($owner);
			$s->wait_until(sub { $s->logged($owner) > $mentions + 2 }, 'it polls again');
		}
		$s->release;
		$list->finish('job');
		serve($s, $single, $blocking);
		$s->expect_is($s->grants, 4, 'tenures');
	}, @options ],
	157 => [ 'a hand-over that commits after its waiter has given up leaves the lease free', 7, sub {
		my ($s) = @_;
		my $jobs = $s->jobs(PROBE_WAITS => 0);
		$jobs->runs('done', 'first');
		$s->hold;
		$jobs->run('job', wait => 5);
		$s->wait_until(sub { $s->places }, 'it has a place');
		my $handing_over = $s->begin(q{SELECT 1/lease_hand_over('job', 'harness')::int});
		$jobs->ends('busy', 'job');
		$handing_over->must('COMMIT');
		$s->wait_until(sub { !$s->held }, 'the lease is free');
		$s->expect_is($s->last_end('job'), 'released', 'the end of the tenure');
	}, @options, load => 0.25 ],
);

sub scenarios { return %scenarios }

1;
