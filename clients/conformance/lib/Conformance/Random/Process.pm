# A probe in the random test: gives the orders of its workers, and notes what it prints.
package Conformance::Random::Process;

use strict;
use warnings;

use Conformance::Random::Workers;
use Time::HiRes qw(time);

sub new
{
	my ($class, $stage, $history, $letter, $relay, %env) = @_;
	my @workers = Conformance::Random::Workers::all($letter);
	return bless {
		stage => $stage, history => $history, letter => $letter, relay => $relay, read => 0, logged => 0,
		jobs => $stage->jobs(%env, PGHOST => '127.0.0.1', PGPORT => $relay->{port}),
		counts => {}, calls => { map { $_ => undef } @workers } }, $class;
}

# Plans the next call of a worker, and returns it.
sub plan
{
	my ($self, $worker) = @_;
	my $count = ++$self->{counts}{$worker};
	my $call = { Conformance::Random::Workers::plan($worker, $count), id => "$worker.$count", process => $self };
	my $cancels = $self->{stage}{language}{cancels} // '';
	delete $call->{cancel} if $cancels ne 'any' && $worker !~ /^\Q$cancels\E\d/;
	$call->{due} = time + $call->{pause};
	return $self->{calls}{$worker} = $call;
}

sub order
{
	my ($self, $order, $call) = @_;
	return $self->{history}->note($call, $self->{jobs}->order($order => $call->{id}), $order);
}

# Gives the orders that are due. When the test no longer goes on, no call starts, and all work ends.
sub step
{
	my ($self, $goes_on) = @_;
	$self->read_on;
	for my $worker (sort keys %{ $self->{calls} })
	{
		my $call = $self->{calls}{$worker};
		if ($call && $call->{at}{run}) { $self->go_on($worker, $goes_on) }
		elsif ($goes_on) { $self->start($call // $self->plan($worker)) }
	}
	return;
}

sub start
{
	my ($self, $call) = @_;
	return if time < $call->{due};
	my %options = map { $_ => $call->{$_} } grep { defined $call->{$_} } qw(name ttl wait once attempts);
	$self->{history}->note($call, time, run => join ' ', map { "$_=$options{$_}" } sort keys %options);
	$self->{jobs}->run($call->{id}, %options);
	return $self->cancel_if_due($call);
}

sub cancel_if_due
{
	my ($self, $call) = @_;
	return if !defined $call->{cancel} || $call->{at}{cancel} || time < $call->{at}{run} + $call->{cancel};
	return $self->order(cancel => $call);
}

sub go_on
{
	my ($self, $worker, $goes_on) = @_;
	my $call = $self->{calls}{$worker};
	my $at = $call->{at};
	if ($at->{end} || $at->{abandoned})
	{
		return $worker =~ /^request/ ? delete $self->{calls}{$worker} : undef $self->{calls}{$worker};
	}
	$self->cancel_if_due($call);
	return if !$at->{held} || $at->{return} || $at->{fail};

	# Work that has a successor goes on until it has shown that it knows.
	return if $at->{check} && !($at->{did} && $at->{told}) && !$call->{is_at_fault};
	return $self->order($call->{fails} ? 'fail' : 'return', $call) if !$goes_on || $at->{cancel} || time >= $at->{held} + $call->{work};
	return;
}

sub read_on
{
	my ($self) = @_;
	my $probe = $self->{jobs}{probe};
	my $lines = $probe->read_on;
	while ($self->{read} < @$lines)
	{
		my ($clock, $word, $rest) = @{ $lines->[ $self->{read}++ ] };
		my ($id, $value) = split / /, $rest // next, 2;
		$self->{history}->note($self->{history}->call($id) // next, $clock, $word, $value);
	}
	my $messages = $probe->messages($self->{logged});
	$self->{logged} += length $messages;
	$self->{history}->note_message($self->{letter}, $_) for $messages =~ /^\S.*/mg;
	return $self->{stage}->expect(!$probe->has_exited, "process $self->{letter} lives");
}

1;
