# Scenarios about releases, hand-overs and close().
package Conformance::Scenarios::Endings;

use strict;
use warnings;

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
		$s->wait_until(sub { $s->sql(q{SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'}) }, 'a try waits');
		$jobs->finish('job');
		$lock->must('COMMIT');
		$jobs->finish('stuck');
		$s->wait_until(sub { $s->held == 0 }, 'both are free long before the expiry');
	}, load => 0.25 ],
);

sub scenarios { return %scenarios }

1;
