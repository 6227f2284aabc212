# What has happened in the random test: the orders and answers of each call, the faults, and the messages of the libraries.
# {at} of a call has the time of each order and of each word that the probe has printed.
package Conformance::Random::History;

use strict;
use warnings;

use Conformance::Random::Dice qw(seed);
use List::Util qw(max);
use Time::HiRes qw(time);

sub new
{
	my ($class) = @_;
	return bless { began => time, calls => {}, open => {}, tenures => {}, latest => {}, faults => [], messages => [] }, $class;
}

sub call { my ($self, $id) = @_; return $self->{calls}{$id} }
sub calls { my ($self) = @_; return values %{ $self->{calls} } }

# Returns the calls that were not judged after their end.
sub open_calls { my ($self) = @_; return values %{ $self->{open} } }
sub close_call { my ($self, $call) = @_; return delete $self->{open}{ $call->{id} } }

sub note
{
	my ($self, $call, $time, $word, $value) = @_;
	$call->{at}{$word} //= $time;
	push @{ $call->{lines} }, [ $time, join ' ', $call->{id}, $word, $value // () ];
	$self->{$_}{ $call->{id} } = $call for $word eq 'run' ? qw(calls open) : ();
	$call->{outcome} = $value if $word eq 'end';
	return if $word ne 'held';

	my ($tokens) = split ' ', $value;
	@{ $call->{tokens} }{ sort split /,/, $call->{name} } = split /,/, $tokens;
	for my $name (keys %{ $call->{tokens} })
	{
		$self->{tenures}{"$name $call->{tokens}{$name}"} = $call;
		$self->note_grant($name, $call->{tokens}{$name});
	}
	return;
}

sub note_grant
{
	my ($self, $name, $token) = @_;
	return $self->{latest}{$name} = { token => max($token, $self->{latest}{$name}{token} // 0), seen => time };
}

sub call_with { my ($self, $name, $token) = @_; return $self->{tenures}{"$name $token"} }
sub has_successor { my ($self, $call) = @_; return scalar grep { $self->{latest}{$_}{token} > $call->{tokens}{$_} } keys %{ $call->{tokens} } }

# Returns when one of the leases of the call was last known to be held.
sub last_held { my ($self, $call) = @_; return max 0, map { $self->{latest}{$_}{seen} // () } split /,/, $call->{name} }

sub note_message { my ($self, $process, $text) = @_; return push @{ $self->{messages} }, [ time, "$process logs: $text" ] }
sub begin_fault { my ($self, $fault) = @_; $fault->{from} = time; return push @{ $self->{faults} }, $fault }

# A step of the test that takes a second shows that the machine has paused, and perhaps the probes or the server with it.
sub note_pause
{
	my ($self) = @_;
	my $last = $self->{step} // time;
	$self->{step} = time;
	return if time < $last + 1;
	$self->{paused} = time;
	return push @{ $self->{faults} }, { kind => 'pause', title => 'the test pauses', from => $last, to => time };
}

sub last_pause { my ($self) = @_; return $self->{paused} // 0 }

# Returns the faults in that time which can keep a library from its server. A full pool never may.
sub outages
{
	my ($self, $from, $to, $ttl) = @_;
	return grep { $_->{from} <= $to && ($_->{to} // $to) >= $from && $_->{kind} ne 'pool' && ($_->{kind} ne 'slow' || $ttl < 12) } @{ $self->{faults} };
}

# Returns the lengths of the stretches between these outages.
sub calm
{
	my ($self, $from, $to, $ttl) = @_;
	my @lengths;
	for my $outage (sort { $a->{from} <=> $b->{from} } $self->outages($from, $to, $ttl))
	{
		push @lengths, max(0, $outage->{from} - $from);
		$from = max($from, $outage->{to} // $to);
	}
	return @lengths, max(0, $to - $from);
}

sub count { my ($self, $outcome) = @_; return scalar grep { ($_->{outcome} // '') =~ /^$outcome/ } $self->calls }

sub summary
{
	my ($self) = @_;
	my $having = sub { my ($word) = @_; scalar grep { $_->{at}{$word} } $self->calls };
	return sprintf 'SEED=%s, %d s, %d faults, %d calls (%s), %d cancelled, %d works beside a successor', seed(), time - $self->{began},
	  scalar @{ $self->{faults} }, scalar $self->calls, join(', ', map { $self->count($_) . " $_" } qw(done busy own lost error)),
	  $having->('cancel'), $having->('check');
}

sub last_of { my ($count, @lines) = @_; @lines = sort { $a->[0] <=> $b->[0] } @lines; return @lines[ max(0, @lines - $count) .. $#lines ] }

# Tells what has happened to these leases from that time until $to, with all lines of the call.
sub story
{
	my ($self, $names, $from, $to, $call) = @_;
	my $is_meant = sub { my ($line) = @_; $line->[0] >= $from && $line->[0] <= $to };
	my %is_named = map { $_ => 1 } split /,/, $names;
	my @others = grep { $_ != ($call // 0) && grep { $is_named{$_} } split /,/, $_->{name} } $self->calls;
	my @faults = grep { $_->{from} <= $to && ($_->{to} // $to) >= $from - 10 } @{ $self->{faults} };
	my @lines = (
		$call ? @{ $call->{lines} } : (),
		last_of(30, grep { $is_meant->($_) } map { @{ $_->{lines} } } @others),
		last_of(12, grep { $is_meant->($_) } @{ $self->{messages} }),
		map { ([ $_->{from}, "FAULT: $_->{title}" ], $_->{to} ? [ $_->{to}, "OVER: $_->{title}" ] : ()) } @faults);
	return join '', map { sprintf "%9.3f %.200s\n", $_->[0] - $self->{began}, $_->[1] } last_of(scalar @lines, @lines);
}

1;
