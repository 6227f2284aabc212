# Checks that a server process is woken, or does not sleep at all, without measuring time.
#
# A waiter looks at its lease every second, and the keeper every two seconds. This polling turns a lost wake-up into a
# short delay, which looks like a slow machine. Without polling, only the wake-up can end the sleep.
package Lease::Sleep;

use strict;
use warnings;

use Carp;
use Exporter 'import';
use Lease::Clock;
use Lease::Session;
use List::Util qw(min);
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

our @EXPORT = qw(disable_polling enable_polling fewest_sleeps never_sleeps sleeps_during until_sleeping wakes_up);

sub _polling_switch { return "/proc/$_[0]/cwd/no_polling.$_[0]" }

# Stops the polling of these processes, from their next sleep on. They still wake for an expiry or a deadline that is less
# than 0.9 s away, but not for statement_timeout. The server must have been started by Lease::Clock::preloaded.
sub disable_polling
{
	for my $pid (@_)
	{
		slurp_file("/proc/$pid/maps") =~ /clock\.so/ or croak 'the server has not loaded clock.so';
		append_to_file(_polling_switch($pid), '');
	}
	return;
}

# Also ends the current sleep of the process.
sub enable_polling
{
	my ($pid) = @_;
	unlink _polling_switch($pid);
	kill USR1 => $pid;
	return;
}

# Checks that the statement of a session without polling returns. If not, enables polling, so that the test can go on.
sub wakes_up
{
	my ($session, $test) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return if ok($session->done(20), $test);
	diag('The session was not woken. In production, it would sleep until its next poll, up to a second too long.');
	enable_polling($session->{pid});
	return;
}

# Waits until the process sleeps, and returns how often it has fallen asleep. Waiting for a CPU does not count.
sub until_sleeping
{
	my ($pid) = @_;
	my $deadline = time + $Lease::Session::patience;
	while (time < $deadline)
	{
		return $1 if slurp_file("/proc/$pid/status") =~ /^State:\s+S.*^voluntary_ctxt_switches:\s+(\d+)/ms;
		sleep 0.001;
	}
	croak "process $pid does not sleep";
}

# Returns how often the session falls asleep during the call, apart from waiting for its next statement.
sub sleeps_during
{
	my ($session, $call) = @_;
	my $before = until_sleeping($session->{pid});
	$call->();
	return until_sleeping($session->{pid}) - $before - 1;
}

# Returns the fewest sleeps in several runs of a statement, because a single run may also wait for the disk or an LWLock.
sub fewest_sleeps
{
	my ($session, $sql) = @_;
	return min map { sleeps_during($session, sub { $session->must($sql) }) } 1 .. 5;
}

# Checks that a statement waits for neither a lock nor a timer. It must be safe to repeat.
sub never_sleeps
{
	my ($session, $sql, $test) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $sleeps = fewest_sleeps($session, $sql);
	ok($sleeps <= 0, $test) or diag("This statement must not wait, but slept at least $sleeps time(s) in each run: $sql");
	return;
}

1;
