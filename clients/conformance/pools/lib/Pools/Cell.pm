# One cell of the table: a database, a role, and an application that serves requests. See ../../README.md.
# Invariant: each wait fails as soon as any request has failed.
package Pools::Cell;

use strict;
use warnings;

use parent 'Conformance::Stage';

use Conformance::Probe;
use Lease::Pooler;
use Time::HiRes qw(sleep);

my $size = 5;    # of the application's pool
my $patience = 90;    # seconds; the libraries and the pools give up earlier

sub size { return $size }

# Starts the application. The options:
#   limit => N                        the CONNECTION LIMIT of its role
#   processes => N                    so many processes share that role, each with its own pool
#   relay => 1                        it connects through a relay
#   pooler => [MODE, CONNECTIONS]     it connects through pgbouncer
#   env => {..}                       further variables of ../../README.md
sub start
{
	my ($self, %how) = @_;
	$self->{user} = $self->role('first', 'CONNECTION LIMIT ' . ($how{limit} // -1));
	my %env = (PGHOST => '127.0.0.1', PGPORT => $how{relay} ? $self->relay->{port} : $self->{node}->port,
		PGUSER => $self->{user}, PGDATABASE => $self->{database},
		POOL_SIZE => $size, POOL_QUERY => 'SELECT pg_sleep(0.02)', %{ $how{env} // {} });
	if (my ($mode, $connections) = @{ $how{pooler} // [] })
	{
		$self->{pooler} = Lease::Pooler->start($self->{node}, $mode => $connections, %$self{qw(database user)});
		%env = (%env, PGPORT => $self->{pooler}->port, PGDATABASE => $mode, $mode eq 'transaction' ? (POOL_UNPREPARED => 1) : ());
	}
	$self->{probes} = [ map { Conformance::Probe->start($self->{language}, $self->{base}, \%env) } 1 .. $how{processes} // 1 ];
	return;
}

sub processes { my ($self) = @_; return @{ $self->{probes} } }

# Starts a request for each list of steps in each process, and returns their IDs. An ID shows its steps, for the report of a failure.
# The second and later processes add their number to the names of leases.
sub request
{
	my ($self, @requests) = @_;
	my ($number, @ids);
	for my $process ($self->processes)
	{
		my $suffix = $number++ ? "_$number" : '';
		for my $steps (map { s/lease:\w+\K/$suffix/gr } @requests)
		{
			push @ids, join ',', ++$self->{requests}, split ' ', $steps;
			$process->say_line($ids[-1], split ' ', $steps);
		}
	}
	return @ids;
}

sub values_of { my ($self, $word) = @_; return map { $_->[2] } map { $_->lines_with($word) } $self->processes }

# Returns how many connections the pools and the library have opened so far, including those that the limit refused.
sub opened { my ($self) = @_; return $self->logged("connection authorized: user=$self->{user} ") }

# Fills each pool, and returns a function that ends these requests. The steps come before each request's transaction.
# A pool keeps its connections, so the library has caused each connection that is opened from now on.
sub fill_pool
{
	my ($self, @steps) = @_;
	my $give_back = $self->pause_in(("@steps begin pause") x $size);
	$self->{opened_before} = $self->opened;
	return $give_back;
}

# Expects that the library has opened at most so many connections in each process since fill_pool().
sub library_opened_at_most
{
	my ($self, $each) = @_;
	my ($opened, $most) = ($self->opened - $self->{opened_before}, $each * $self->processes);
	return $self->expect($opened <= $most, "the library opens at most $most connections, not $opened");
}

sub few_were_refused
{
	my ($self) = @_;
	my $refused = $self->logged('too many connections');
	return $self->expect($refused <= 2 * $size * $self->processes, "a few refused connections, not $refused");
}

sub await
{
	my ($self, $condition, $what, $seconds) = @_;
	return $self->wait_until(sub {
		my ($failure) = grep { !/^\S+ done$/ } $self->values_of('end');
		die "request $failure\n" if $failure;
		die "the application has ended\n" if grep { $_->has_exited } $self->processes;
		return $condition->();
	}, $what, $seconds // $patience);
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
	my $expiry = sub { $self->sql("SELECT expiry FROM leases WHERE name = '$name' AND state = 'held'") || die "$name has lost its lease\n" };
	my $before = $expiry->();
	return $self->await(sub { sleep 0.1; $expiry->() ne $before }, "$name is renewed");
}

# No cell looks at the samples of the stage, so this saves their queries.
sub sample { return }

1;
