# Scenarios about calls at the same time. Their results are the same whether or not a library combines them.
package Conformance::Scenarios::Batches;

use strict;
use warnings;

my $rounds = 0;

# Gives orders while all connections for calls wait for an answer, so that the next statement can take their calls.
sub together
{
	my ($s, $jobs, $give_orders) = @_;
	my @ahead = map { 'ahead' . ++$rounds } 1 .. 4;
	$s->relay->order('freeze');
	for my $id (@ahead)
	{
		$jobs->run($id);
		$s->pause(0.05);
	}
	$give_orders->();
	$s->pause(0.3);
	$s->relay->order('thaw');
	return $jobs->finish(@ahead);
}

# Returns jobs behind a relay, whose library knows the server.
sub connected
{
	my ($s) = @_;
	$s->relay;
	my $jobs = $s->jobs;
	$jobs->runs('done', 'first');
	return $jobs;
}

sub were_combined
{
	my ($s) = @_;
	return if !$s->{language}{combines};
	return $s->expect($s->calls('lease_try_each'), 'calls are combined');
}

my %scenarios = (
	78 => [ 'a bad name, a fence or a cancellation costs no other caller its answer', 5, sub {
		my ($s) = @_;
		my $jobs = connected($s);
		my @holders = map { "holder$_" } 1 .. 8;
		$jobs->hold($_) for 'fenced', 'broken', @holders;
		$s->break_it('broken');
		$s->hold;
		my $fence = $s->begin(q{SELECT lease_fence(name, token) FROM leases WHERE name = 'fenced'; SELECT lease_try('uncommitted', 'harness', '1 min')});
		together($s, $jobs, sub {
			$jobs->run($_) for 1 .. 8, 'main', 'job', 'uncommitted';
			$jobs->run('long', name => 'x' x 256);
			$jobs->order(return => 'fenced', 'broken', @holders, 'main');
			$s->pause(0.1);
			$jobs->order(cancel => 'main') if $s->{language}{cancels};
		});
		$jobs->finish(1 .. 8);
		$jobs->ends('done', 'fenced', @holders);
		$jobs->ends('lost', 'broken');
		$jobs->ends('busy', 'job', 'uncommitted');
		$jobs->ends('busy|done', 'main');
		$jobs->ends('error 22023', 'long');
		were_combined($s);

		together($s, $jobs, sub { $jobs->run($_, name => $_ == 15 ? "zero\0byte" : $_) for 11 .. 19 });
		$jobs->ends('error.*', 15);
		$jobs->finish(11 .. 14, 16 .. 19);
		$s->wait_until(sub { $s->sql(q{SELECT string_agg(name, ' ' ORDER BY name) FROM leases WHERE state = 'held'}) eq 'fenced job' }, 'all others are released');
		$fence->must('ROLLBACK');
		$s->wait_until(sub { $s->is_free('fenced') }, 'the fenced lease is released');
	}, load => 0.5 ],
	79 => [ 'the answers to many tries, and to many releases, are lost', 4, sub {
		my ($s) = @_;
		my $jobs = connected($s);
		my @ids = map { "order$_" } 11 .. 26;
		$s->lose_answer_about('order18');
		together($s, $jobs, sub { $jobs->run($_) for @ids });
		$jobs->latest(held => @ids);
		were_combined($s);
		$s->lose_answer_about('order18');
		together($s, $jobs, sub { $jobs->order(return => @ids) });
		$jobs->ends('done', @ids);
		$s->wait_until(sub { $s->held == 0 }, 'all are released');
		$s->expect_is($s->grants($_), 1, "tenures of $_") for @ids;
	}, load => 0.5 ],
	80 => [ 'of many tries for a name, one wins, and none overtakes the queue', 5, sub {
		my ($s) = @_;
		my $jobs = connected($s);
		my $other = $s->jobs(PGPORT => $s->{node}->port);
		together($s, $jobs, sub { $jobs->run($_, name => 'job') for 1 .. 16 });
		$s->wait_until(sub { 16 == grep { $jobs->clock(held => $_) || $jobs->clock(end => $_) } 1 .. 16 }, 'all are answered');
		my @winners = grep { $jobs->clock(held => $_) } 1 .. 16;
		$s->expect_is(scalar @winners, 1, 'winners');
		$jobs->ends('busy', grep { $_ != $winners[0] } 1 .. 16);
		were_combined($s);

		$other->run('job', wait => 150);
		$s->wait_until(sub { $s->waiting }, 'another process queues');
		together($s, $jobs, sub {
			$jobs->order(return => @winners);
			$jobs->run($_, name => 'job') for 21 .. 36;
			$jobs->run($_, name => 'job', wait => 150) for 41 .. 56;
			$jobs->order(return => 21 .. 36, 41 .. 56);
		});
		$jobs->ends('busy', 21 .. 36);
		$other->latest(held => 'job');
		$s->expect_is($s->grants, 2, 'tenures, with that of the other process');
		$other->finish('job');
		$jobs->ends('done', @winners, 41 .. 56);
	}, load => 0.5 ],
);

sub scenarios { return %scenarios }

1;
