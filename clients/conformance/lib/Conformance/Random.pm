# The random test: two processes take leases with many workers, while their network, pool and server fail.
# SEED chooses the calls of each worker and the faults, but not how they interleave. MINUTES lengthens the test.
package Conformance::Random;

use strict;
use warnings;

use Conformance::Random::Faults;
use Conformance::Random::History;
use Conformance::Random::Process;
use Conformance::Random::Rules;
use Lease::Releases qw(is_older);
use Time::HiRes qw(sleep);

my $pool_size = 4;

sub play
{
	my ($s) = @_;
	$s->configure(log_statement => 'none');
	my $history = Conformance::Random::History->new;
	my $rules = Conformance::Random::Rules->new($s, $history);
	my %relays = map { $_ => $s->new_relay } qw(A B);
	my %settings = (A => [ PROBE_POOL => $pool_size ], B => [ PROBE_WAITS => 1 ]);    # The other waiters of B poll.
	my @processes = map { Conformance::Random::Process->new($s, $history, $_, $relays{$_}, @{ $settings{$_} }) } qw(A B);
	my $faults = Conformance::Random::Faults->new($s, $history, \@processes, $pool_size);
	my $needs_place = !grep { $_ && is_older($_, '1.11') } @ENV{qw(SERVER LIBRARIES)};

	while (1)
	{
		my $goes_on = $faults->step;
		$rules->sample;
		$needs_place = 0 if $needs_place && $s->{look} && $s->places;
		$_->step($goes_on) for @processes;
		$history->note_pause;
		$rules->judge;
		last if !$goes_on && $rules->are_settled;
		sleep 0.02;
	}
	$rules->judge_runs;
	$s->{summary} = $history->summary;
	die $rules->report if $rules->report;
	$s->expect($history->count($_), "some calls end with $_") for qw(done busy own);
	$s->expect(!$needs_place, 'some waiters poll with a place');
	return;
}

sub scenarios { return (random => [ 'random calls and faults break no rule', 30, \&play, load => 2, restarts => 1 ]) }

1;
