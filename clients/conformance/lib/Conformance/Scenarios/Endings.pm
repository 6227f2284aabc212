# Scenarios about releases, hand-overs and close().
package Conformance::Scenarios::Endings;

use strict;
use warnings;

use List::Util qw(min);
use Time::HiRes qw(time);

my %scenarios = (
	40 => [ '16 releases that wait for a fence delay no other call', 9, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->hold('renewed', ttl => 6);
		$jobs->hold($_) for 1 .. 16;
		my $fence = $s->begin(q{SELECT lease_fence(name, token) FROM leases WHERE name <> 'renewed'});
		my $returned = $jobs->order(return => 1 .. 16);
		$jobs->ends('done', 1 .. 16);
		$s->within(1, $jobs->latest(end => 1 .. 16) - $returned, 'the calls return');
		my $began = time;
		$jobs->runs('done', 'other');
		$s->within(1, $jobs->latest(end => 'other') - $began, 'another run');
		$s->pause(6);
		$s->expect_is($s->held, 17, 'leases that are held before the commit');
		$fence->must('COMMIT');
		$jobs->finish('renewed');
		$s->wait_until(sub { $s->held == 0 }, 'all are free long before the expiry');
	}, load => 0.5 ],
	55 => [ 'close() ends waits, tells the work, and releases no lease under it', 4, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$s->hold;
		$jobs->hold('working');
		$jobs->run($_, name => 'job', wait => 150) for 1, 2;
		$s->wait_until(sub { $s->waiting }, 'they queue');
		$jobs->{probe}->say_line('close');
		$jobs->ends('busy|error.*', 1, 2);
		$jobs->latest(told => 'working');
		$jobs->runs('busy|error.*', 'late');
		$s->wait_until(sub { !$s->waiting }, 'no session waits');
		$s->pause(1);
		$s->expect(!$s->is_free('working'), 'held while the work runs');
		$jobs->order(return => 'working');
		$jobs->ends('lost', 'working');
		$s->wait_until(sub { $jobs->{probe}->has('closed') }, 'close() returns');
		$s->wait_until(sub { $s->connections == 0 }, 'no connection is left');
	}, load => 0.5 ],
	56 => [ 'close() waits for a release in the background', 3, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->hold('job');
		my $fence = $s->begin('SELECT lease_fence(name, token) FROM leases');
		$jobs->finish('job');
		$jobs->{probe}->say_line('close');
		$fence->must('SELECT pg_sleep(0.5); COMMIT');
		$s->wait_until(sub { $jobs->{probe}->has('closed') }, 'close() returns');
		$s->kill_probes;
		$s->expect($s->is_free, 'it is released');
	} ],
	57 => [ 'release() frees three leases before the work ends, or reports their loss', 2, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->hold('three', name => q<NULL,"{\\'},$1%s?>);
		$s->expect_is($s->sql(q{SELECT string_agg(name, ' ' ORDER BY name) FROM leases}), q<"{\\'} $1%s? NULL>, 'the names');
		$jobs->order(release => 'three');
		$s->wait_until(sub { $s->held == 0 }, 'they are released');
		$jobs->finish('three');
		$jobs->hold('job');
		$s->break_it;
		$jobs->order($_ => 'job') for qw(release return);
		$jobs->ends('lost', 'job');
	} ],
	58 => [ 'a hand-over is a loss if its answer is lost, or takes 10 s', 14, sub {
		my ($s) = @_;
		$s->relay;
		my $jobs = $s->jobs;
		$jobs->hold($_) for qw(job late);
		$jobs->run('next', name => 'job', wait => 150);
		$s->wait_until(sub { $s->waiting }, 'the successor queues');
		$jobs->order(hand_over => 'job');
		$jobs->finish('job');
		$jobs->latest(held => 'next');

		$s->lose_answer('lease_hand_over');
		$jobs->order(hand_over => 'next');
		$jobs->ends('lost', 'next');

		my $lock = $s->begin('LOCK TABLE dist_lock');
		my $began = $jobs->order(hand_over => 'late');
		my $waited = $jobs->latest(told => 'late') - $began;
		$s->expect($waited > 9.9, "it waits for 10 s, not $waited");
		$s->within(3, $waited - 10, 'then it gives up');
		$lock->must('COMMIT');
		$jobs->ends('lost', 'late');
	}, load => 0.25 ],
	63 => [ 'a release that gets no turn among other calls goes on in the background', 7, sub {
		my ($s) = @_;
		my $jobs = $s->jobs(PROBE_CONNECTIONS => 1);
		$jobs->hold('job');
		my $lock = $s->begin('LOCK TABLE dist_lock');
		$jobs->run('stuck');
		$s->wait_until(sub { $s->waiting_for_tables }, 'a try waits');
		$jobs->finish('job');
		$lock->must('COMMIT');
		$jobs->finish('stuck');
		$s->wait_until(sub { $s->held == 0 }, 'both are free long before the expiry');
	}, load => 0.25 ],
	89 => [ 'the open transaction of the caller delays no call, and causes no error', 4, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		my %calls = (single => [], list => [ name => 'a,b' ], run => [ once => 'key' ], last => []);
		my @times;
		for my $id (sort keys %calls)
		{
			$jobs->hold($id, @{ $calls{$id} });
			$jobs->order(fence => $id);
			$jobs->latest(did => $id);
			my $returned = $jobs->order(return => $id);
			$jobs->ends('done', $id);
			push @times, $jobs->latest(end => $id) - $returned;
		}
		$s->within(0.15, min(@times), 'the fastest call returns');
		$s->pause(0.5);
		$s->expect_is($s->held, 5, 'leases that are held before the commits');
		$jobs->order(commit => qw(single list run));
		$s->wait_until(sub { $s->held == 1 }, 'they are free long before the expiry');
		$s->expect_is($s->run_states, 'succeeded', 'the record');
		$s->expect_is($s->logged('ERROR: '), 0, 'errors in the log of the server');

		$jobs->hold('job');
		my $fence = $s->begin(q{SELECT lease_fence(name, token) FROM leases WHERE name = 'job'});
		my $returned = $jobs->order(return => 'job');
		$s->expect($jobs->latest(end => 'job') - $returned > 0.1, 'the fence of another session is awaited');
		$fence->must('COMMIT');

		$jobs->{probe}->say_line('close');
		$s->pause(0.5);
		$jobs->order(commit => 'last');
		$s->wait_until(sub { $jobs->{probe}->has('closed') }, 'close() returns');
		$s->kill_probes;
		$s->expect_is($s->held, 0, 'leases that are held after close()');
	}, load => 0.5, needs => 'sees_transactions', since => 1.3, libraries => 1.4 ],
);

sub scenarios { return %scenarios }

1;
