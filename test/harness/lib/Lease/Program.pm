# Programs that a test starts, and whose output it reads.
package Lease::Program;

use strict;
use warnings;

use Exporter 'import';
use IPC::Run;
use Test::More;

our @EXPORT = qw(start_program prints ends);

# Starts the command. Ends it after this many seconds.
sub start_program
{
	my ($command, $seconds) = @_;
	my $run = { out => '', err => '' };
	$run->{run} = IPC::Run::start($command, '<', \undef, '>', \$run->{out}, '2>', \$run->{err}, IPC::Run::timeout($seconds // 60));
	return $run;
}

# Waits for this output in `out` or `err`, or for the end of the program.
sub prints
{
	my ($run, $stream, $pattern) = @_;
	$run->{run}->pump until $run->{$stream} =~ $pattern || !$run->{run}->pumpable;
	return like($run->{$stream}, $pattern, "it prints $pattern");
}

# Waits for the end of the program, and returns its exit status.
sub ends { my ($run) = @_; $run->{run}->finish; return $run->{run}->result(0) }

1;
