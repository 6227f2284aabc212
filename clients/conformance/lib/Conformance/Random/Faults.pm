# The faults of the random test, one at a time. Each round has each kind once. Without MINUTES there is one round of brief faults.
package Conformance::Random::Faults;

use strict;
use warnings;

use Conformance::Random::Dice qw(roll_for one_of between);
use List::Util qw(shuffle);
use Time::HiRes qw(time);

sub duration { my ($least, $most) = @_; return $ENV{MINUTES} ? between($least, $most) : $most / 4 }

# Returns a kind of fault that is an order to the relays of some processes. One of the endings follows.
sub of_network
{
	my ($order, $seconds, @endings) = @_;
	return sub {
		my ($self) = @_;
		my @processes = @{ $self->{processes} }[ @{ one_of([0], [1], [ 0, 1 ]) } ];
		my @ending = split ' ', one_of(@endings);
		my $give = sub { my @orders = @_; for my $process (@processes) { $process->{relay}->order($_) for @orders } };
		return (title => join(' ', $order, 'for', map { $_->{letter} } @processes) . ", then @ending", seconds => duration(@$seconds),
			begin => sub { $give->($order) }, end => sub { $give->(@ending) });
	};
}

sub server_is_away
{
	my ($self) = @_;
	my $mode = one_of(qw(fast fast immediate));
	return (title => "the server stops, $mode", seconds => duration(0, one_of(3, 18)),
		begin => sub { $self->{stage}->stop_server($mode) }, end => sub { $self->{stage}->start_server });
}

# Requests take all connections of the pool, and keep them until their own calls of the library have ended.
sub pool_is_full
{
	my ($self) = @_;
	my $process = $self->{processes}[0];
	my @borrowers = map { "borrower$self->{count}.$_" } 1 .. 2 * $self->{pool_size};
	my @requests;
	my $are_answered = sub {
		@requests = map { $process->plan("request$_$process->{letter}") } 1 .. $self->{pool_size} if !@requests;
		return !grep { !$_->{at}{end} && !$_->{at}{abandoned} } @requests;
	};
	return (title => "the pool of $process->{letter} is full", seconds => duration(1, 8), is_over => $are_answered,
		begin => sub { $process->{jobs}->order(borrow => @borrowers) }, end => sub { $process->{jobs}->order(return => @borrowers) });
}

my %kinds = (
	break => of_network('break', [ 0, 0 ], 'thaw'),
	stall => of_network('stall', [ 0, 12 ], 'thaw', 'break thaw'),
	freeze => of_network('freeze', [ 0, 12 ], 'thaw', 'thaw', 'break thaw'),
	slow => of_network('slow 0.4', [ 6, 16 ], 'thaw'),
	away => \&server_is_away,
	pool => \&pool_is_full);

sub new
{
	my ($class, $stage, $history, $processes, $pool_size) = @_;
	return bless {
		stage => $stage, history => $history, processes => $processes, pool_size => $pool_size,
		until => time + 60 * ($ENV{MINUTES} // 0), count => 0, round => [], goes_on => 1 }, $class;
}

sub plan
{
	my ($self) = @_;
	roll_for('fault', ++$self->{count});
	$self->{round} = [ shuffle grep { $_ ne 'pool' || $self->{stage}{language}{pool} } sort keys %kinds ] if !@{ $self->{round} };
	my $kind = shift @{ $self->{round} };
	return { kind => $kind, due => time + 1 + duration(0, one_of(2, 9)), $kinds{$kind}->($self) };
}

# Begins or ends a fault if that is due. Returns false when the last one has ended.
sub step
{
	my ($self) = @_;
	return 0 if !$self->{goes_on};
	my $fault = $self->{fault} //= $self->plan;
	if (!$fault->{from} && time >= $fault->{due})
	{
		$self->{history}->begin_fault($fault);
		$fault->{begin}->();
	}
	if ($fault->{from} && time >= $fault->{from} + $fault->{seconds} && (!$fault->{is_over} || $fault->{is_over}->()))
	{
		$fault->{end}->();
		$fault->{to} = time;
		delete $self->{fault};
		$self->{goes_on} = $ENV{MINUTES} ? time < $self->{until} : @{ $self->{round} } > 0;
	}
	return $self->{goes_on};
}

1;
