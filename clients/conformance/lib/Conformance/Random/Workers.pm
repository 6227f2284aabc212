# Plans the calls of the random test. A plan has the options of `run`, and:
#   pause     seconds before the call
#   work      seconds of work
#   fails     the work ends with an error
#   cancel    seconds until the call is cancelled
#   is_sure   no other call wants the name
package Conformance::Random::Workers;

use strict;
use warnings;

use Conformance::Random::Dice qw(roll_for one_of chance between);

my $patient = 3600;    # seconds of a wait that never ends by itself

# Returns a name that a worker shares with its twin in the other process.
sub twin { my ($worker) = @_; return substr $worker, 0, -1 }

sub shared_lock
{
	my $names = chance(0.15) ? one_of('a,b', 'b,c', 'a,d') : one_of('a' .. 'f');
	return (name => $names, ttl => one_of(2, 2, 3, 12), wait => one_of(0, 0, 0.1, 1, 5, $patient),
		work => between(0, one_of(0, 0, 0.3, 1, 6)));
}

# A name returns only long after its lease has expired.
sub own_lock
{
	my ($worker, $count) = @_;
	return (name => "$worker-" . $count % 1000, is_sure => 1, ttl => one_of(2, 12, 60), wait => one_of(0, 0, 5),
		work => between(0, one_of(0, 0.1, 2)));
}

my %kinds = (
	leader => sub { name => 'leader', ttl => 12, wait => $patient, work => between(4, 25) },
	# Its lease expires in most outages, and the other process is ready.
	rival => sub { name => twin(@_), ttl => 2, wait => $patient, work => between(4, 8) },
	lock => sub { shared_lock(), chance(0.2) ? (cancel => between(0, 1)) : () },
	order => sub { own_lock(@_), chance(0.1) ? (cancel => 0) : () },
	main => sub { chance(0.5) ? shared_lock() : own_lock(@_), cancel => between(0, one_of(0, 0.05, 1)) },
	run => sub {
		my ($worker, $count) = @_;
		return (name => twin($worker) . '-' . int($count / 2), once => 'key', attempts => 3, ttl => one_of(3, 12, 60, 60),
			wait => one_of(0, 2), work => between(0, 3), fails => chance(0.3));
	},
	request => sub { own_lock(@_), ttl => 12, pause => 0 });

# Returns the workers of a process.
sub all
{
	my ($process) = @_;
	my %count = (leader => 1, rival => 3, lock => 5, order => 4, main => 1, run => 3);
	return map { my $kind = $_; map { "$kind$_$process" } 1 .. $count{$kind} } sort keys %count;
}

sub plan
{
	my ($worker, $count) = @_;
	my ($kind) = $worker =~ /^([a-z]+)/;
	roll_for($worker, $count);
	return (pause => between(0, 0.3), $kinds{$kind}->($worker, $count));
}

1;
