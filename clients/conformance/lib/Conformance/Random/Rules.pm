# What a library must hold in the random test.
# Invariant: a slow machine breaks no rule. Work beside a later holder is found by the order of events. The other rules count only
# calm time, without an outage, and allow seconds for what takes milliseconds.
package Conformance::Random::Rules;

use strict;
use warnings;

use List::Util qw(max min sum);
use Time::HiRes qw(time);

my $long_ttl = 12;    # seconds; a shorter lease may be lost, or its call may fail, on a busy machine alone
my %seconds = (signal => 3, statement => 5, release => 8, call => 25);

sub new
{
	my ($class, $stage, $history) = @_;
	return bless { stage => $stage, history => $history, sample_at => 0, held => [], first_seen => {}, reports => {} }, $class;
}

# Reads the leases that are held. Call it before the probes' lines are read, so that these are not older.
sub sample
{
	my ($self) = @_;
	return if !$self->{stage}{look} || time < $self->{sample_at} + 0.2;
	$self->{sample_at} = time;
	my $rows = $self->{stage}->sql(q{SELECT name, token, extract(epoch FROM ttl), extract(epoch FROM expiry - ttl) FROM dist_lock
		WHERE owner IS NOT NULL AND expiry > clock_timestamp()});
	$self->{held} = [ map { my %lease; @lease{qw(name token ttl renewed)} = split /\|/; \%lease } split /\n/, $rows ];
	for my $lease (@{ $self->{held} })
	{
		$self->{history}->note_grant(@$lease{qw(name token)});
		$lease->{first_seen} = $self->{first_seen}{"$lease->{name} $lease->{token}"} //= { at => time };
	}
	return;
}

sub judge
{
	my ($self) = @_;
	for my $call ($self->{history}->open_calls)
	{
		$self->judge_exclusion($call) if $call->{at}{held};
		$call->{at}{end} ? $self->judge_outcome($call) : $self->judge_patience($call);
		$self->{history}->close_call($call) if $call->{at}{end} || $call->{at}{abandoned};
	}
	$self->judge_lease($_) for @{ $self->{held} };
	return;
}

# The work gets the order `check` after its successor is known, so a check that passes is a fault, however late it runs.
sub judge_exclusion
{
	my ($self, $call) = @_;
	my $at = $call->{at};
	if (!$at->{check})
	{
		$call->{process}->order(check => $call) if !$at->{return} && !$at->{fail} && !$at->{end} && $self->{history}->has_successor($call);
		return;
	}
	my $rule = 'no untold work beside a later holder';
	return $self->blame($rule, $call, 'check() has passed') if $at->{passed};
	return $self->blame($rule, $call, 'the call reports no loss') if ($call->{outcome} // '') eq 'done';
	return if $at->{told} || $at->{end} || time < max($at->{check}, $self->{history}->last_pause) + $seconds{signal};
	return $self->blame($rule, $call, 'the signal of the loss does not come');
}

# A call has to go on when its wait is over, when its leases are free, and when its work has ended.
sub judge_patience
{
	my ($self, $call) = @_;
	my $at = $call->{at};
	my $since = $at->{held} ? $at->{return} // $at->{fail} // $at->{check} // return
	  : min($at->{cancel} // (), $at->{run} + $call->{wait}, max($at->{run}, $self->{history}->last_held($call)), $self->{free_at} // ());
	return if time < $since + $seconds{call} || sum($self->{history}->calm($since, time, $call->{ttl})) < $seconds{call};
	$self->{history}->note($call, time, 'abandoned');
	$call->{process}->order(return => $call);
	return $self->blame('no hang', $call, "the call has not moved for $seconds{call} s");
}

sub judge_outcome
{
	my ($self, $call) = @_;
	my ($at, $ttl, $outcome) = @$call{qw(at ttl outcome)};
	return if $at->{cancel} || $ttl < $long_ttl;
	if (!$at->{held})
	{
		return if $call->{wait} && $call->{wait} < $long_ttl;    # it may be over before a slow server has answered
		return if $outcome eq 'busy' && !$call->{is_sure} || $self->{history}->outages($at->{run} - 2, $at->{end}, $ttl);
		return $self->blame('no call fails without an outage', $call, "it ends with $outcome");
	}
	my $ended = $at->{return} // $at->{fail} // $at->{end};
	my $was_told = $at->{told} && $at->{told} < $ended;
	return if !$was_told && $outcome eq ($call->{fails} ? 'own' : 'done');

	# A library has this time from the renewal that is due until the loss. It may give up only if all of it was troubled.
	my $lost = $was_told ? $at->{told} : $at->{end};
	my $window = $ttl * 2 / 3 - min(2, $ttl / 4) - min(0.5, $ttl / 50);
	return if max($self->{history}->calm($lost - $window, $lost, $ttl)) < $seconds{statement};
	return $self->blame('no lease is lost without an outage', $call, "it ends with $outcome", $lost) if $was_told || !$call->{once};
	return $self->blame('each success is on record while its lease lasts', $call, "it ends with $outcome");
}

# Returns since when the lease has no work, or nothing. A grant that no call has reported has none.
sub idle_since
{
	my ($self, $lease) = @_;
	my $call = $self->{history}->call_with(@$lease{qw(name token)});
	return $call ? $call->{at}{end} // () : $lease->{first_seen}{at};
}

# After a loss, or an outage that is longer than a break, a lease may be left to its expiry.
sub may_be_left
{
	my ($self, $lease) = @_;
	my $call = $self->{history}->call_with(@$lease{qw(name token)});
	return 1 if $call && ($call->{outcome} // '') eq 'lost';
	return scalar grep { $_->{kind} ne 'break' || $ENV{HOSTED} } $self->{history}->outages(($self->idle_since($lease) // time) - 5, time, $lease->{ttl});
}

sub judge_lease
{
	my ($self, $lease) = @_;
	my $since = $self->idle_since($lease) // return;
	return if $self->{sample_at} < $since + $seconds{release} || $lease->{first_seen}{is_at_fault};
	my $is_renewed = max($self->{history}->calm($since, $lease->{renewed}, $lease->{ttl})) > $seconds{release};
	return if !$is_renewed && $self->may_be_left($lease);
	$lease->{first_seen}{is_at_fault} = 1;
	my $call = $self->{history}->call_with(@$lease{qw(name token)});
	my $what = "token $lease->{token} of $lease->{name}, with a ttl of " . int($lease->{ttl}) . ' s, is ' . ($is_renewed ? 'renewed' : 'held');
	return $self->add_report('no lease is left without work', $what, $lease->{name}, $since - 10, $since + 1, $call);
}

# Follows the last fault. Returns whether all calls have ended, and each lease is free or judged.
sub are_settled
{
	my ($self) = @_;
	$self->{free_at} //= time + $long_ttl;    # no call waits for a longer lease
	return !$self->{history}->open_calls && !grep { !$_->{first_seen}{is_at_fault} && !$self->may_be_left($_) && $self->idle_since($_) } @{ $self->{held} };
}

sub judge_runs
{
	my ($self) = @_;
	my @runs = grep { $_->{once} && $_->{at}{held} } $self->{history}->calls or return;
	my %success = split /[|\n]/, $self->{stage}->sql(q{SELECT name, min(token) FROM lease_runs WHERE state = 'succeeded' GROUP BY name});
	for my $call (@runs)
	{
		my ($token, $success) = ($call->{tokens}{ $call->{name} }, $success{ $call->{name} } // 9e99);
		my $rule = 'each success is on record while its lease lasts';
		$self->blame($rule, $call, 'the call is done, but not on record') if ($call->{outcome} // '') eq 'done' && $token != $success;
		$self->blame($rule, $call, 'work that has failed is on record as a success') if $call->{at}{fail} && $token == $success;
		$self->blame($rule, $call, 'the job has run again after its success') if $token > $success;
	}
	return;
}

sub blame
{
	my ($self, $rule, $call, $what, $time) = @_;
	return if $call->{is_at_fault}++;
	$time //= $call->{at}{end} // time;
	return $self->add_report($rule, "$call->{id}: $what", $call->{name}, max($call->{at}{run}, $time - 40), $time + 0.1, $call);
}

# Only the first cases of a rule get their history.
sub add_report
{
	my ($self, $rule, $what, @story) = @_;
	my $reports = $self->{reports}{$rule} //= [];
	return push @$reports, @$reports < 2 ? "$what\n" . $self->{history}->story(@story) : '';
}

sub report
{
	my ($self) = @_;
	my $reports = $self->{reports};
	return join '', map { "BROKEN " . @{ $reports->{$_} } . " times: $_\n" . join '', @{ $reports->{$_} } } sort keys %$reports;
}

1;
