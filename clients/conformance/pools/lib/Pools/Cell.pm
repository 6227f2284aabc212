# One cell of the table: a database, a role, and an application that serves requests. See ../../README.md.
# Invariant: each wait fails as soon as any request has failed.
package Pools::Cell;

use strict;
use warnings;

use parent 'Conformance::Stage';

use Conformance::Probe;
use Lease::Pooler;

my $size = 5;    # of the application's pool
my $patience = 90;    # seconds; the libraries and the pools give up earlier

sub size { return $size }

# Starts the application. The options: login => the options of its role, relay => 1, pooler => [mode, server connections]
sub start
{
	my ($self, %how) = @_;
	$self->{user} = $self->role('first', $how{login});
	my %env = (PGHOST => '127.0.0.1', PGPORT => $how{relay} ? $self->relay->{port} : $self->{node}->port,
		PGUSER => $self->{user}, PGDATABASE => $self->{database}, POOL_SIZE => $size);
	if (my ($mode, $connections) = @{ $how{pooler} // [] })
	{
		$self->{pooler} = Lease::Pooler->start($self->{node}, $mode => $connections, %$self{qw(database user)});
		%env = (%env, PGPORT => $self->{pooler}->port, PGDATABASE => $mode, $mode eq 'transaction' ? (POOL_UNPREPARED => 1) : ());
	}
	$self->{application} = Conformance::Probe->start($self->{language}, $self->{base}, \%env);
	return push @{ $self->{probes} }, $self->{application};
}

# Starts a request for each list of steps, and returns their IDs. An ID shows its steps, for the report of a failure.
sub request
{
	my ($self, @requests) = @_;
	my @ids = map { join ',', ++$self->{requests}, split } @requests;
	$self->{application}->say_line($ids[$_], $requests[$_]) for 0 .. $#ids;
	return @ids;
}

sub values_of { my ($self, $word) = @_; return map { $_->[2] } $self->{application}->lines_with($word) }

sub await
{
	my ($self, $condition, $what) = @_;
	return $self->wait_until(sub {
		my ($failure) = grep { !/^\S+ done$/ } $self->values_of('end');
		die "request $failure\n" if $failure;
		die "the application has ended\n" if $self->{application}->has_exited;
		return $condition->();
	}, $what, $patience);
}

sub await_ends
{
	my ($self, @ids) = @_;
	return $self->await(sub {
		my %has_ended = map { $_ => 1 } $self->values_of('end');
		return !grep { !$has_ended{"$_ done"} } @ids;
	}, "the end of @ids");
}

sub serve { my ($self, @requests) = @_; return $self->await_ends($self->request(@requests)) }

# Starts requests, and waits until all are at their step `pause`. Returns a function that lets them end.
sub pause_in
{
	my ($self, @requests) = @_;
	my $gate = 'gate' . ++$self->{gates};
	my @ids = $self->request(map { s/pause/pause:$gate/r } @requests);
	$self->await(sub { @ids == grep { $_ eq $gate } $self->values_of('paused') }, "the pause of @ids");
	return sub { $self->await_ends($self->request("resume:$gate"), @ids) };
}

# Starts requests that wait for these names. Calls the function while they wait, and then lets them have their leases.
sub wait_for
{
	my ($self, $names, $steps, $meanwhile) = @_;
	$self->hold($_) for @$names;
	my @ids = $self->request(map { "lease:$_:60:$patience $steps" } @$names);
	$self->await(sub { $self->sql(q{SELECT count(*) FROM lease_waiters WHERE kind = 'acquire'}) }, 'a request is in the queue');
	$meanwhile->() if $meanwhile;
	$self->release($_) for @$names;
	return $self->await_ends(@ids);
}

sub await_releases { my ($self) = @_; return $self->await(sub { !$self->held }, 'all leases are released') }

sub await_renewal
{
	my ($self, $name) = @_;
	my $before = $self->expiries->{$name};
	return $self->await(sub { ($self->expiries->{$name} // 0) > $before }, "$name is renewed");
}

1;
