# A probe that runs: what it has printed so far, and its input. See ../../README.md.
package Conformance::Probe;

use strict;
use warnings;

use POSIX qw(:sys_wait_h);
use PostgreSQL::Test::Utils qw(slurp_file);
use Time::HiRes qw(time);

my $count = 0;

# start($language, $base, \%env, MODE, NAME, TTL[, WAIT]): $base begins the names of its files.
# The key `stderr` of the environment is a handle that replaces the file for messages.
sub start
{
	my ($class, $language, $base, $env, @arguments) = @_;
	my $self = bless { base => "$base." . ++$count, name => $arguments[1], rest => '', lines => [], by_word => {} }, $class;
	pipe my $input, $self->{input} or die $!;
	open my $output, '>', "$self->{base}.out" or die $!;
	open $self->{output}, '<', "$self->{base}.out" or die $!;
	$self->{pid} = fork // die $!;
	if ($self->{pid} == 0)
	{
		my $stderr = delete $env->{stderr};
		%ENV = (%ENV, %$env, %{ $language->{env} // {} });
		open STDIN, '<&', $input or POSIX::_exit(98);
		open STDOUT, '>&', $output or POSIX::_exit(98);
		open STDERR, $stderr ? '>&' : '>', $stderr // "$self->{base}.err" or POSIX::_exit(98);
		exec @{ $language->{run} }, @arguments or POSIX::_exit(99);
	}
	return $self;
}

# Takes over what has come. Each line is [clock, word, value].
sub read_on
{
	my ($self) = @_;
	1 while sysread $self->{output}, $self->{rest}, 65536, length $self->{rest};
	for my $text (split /\n/, substr $self->{rest}, 0, 1 + rindex($self->{rest}, "\n"), '')
	{
		my $line = [ split / /, $text, 3 ];
		push @{ $self->{lines} }, $line;
		push @{ $self->{by_word}{ $line->[1] // '' } }, $line;
	}
	return $self->{lines};
}

sub lines { my ($self) = @_; return @{ $self->read_on } }
sub lines_with { my ($self, $word) = @_; $self->read_on; return @{ $self->{by_word}{$word} // [] } }

# The clocks of all lines with that word.
sub clocks { my ($self, $word) = @_; return map { $_->[0] } $self->lines_with($word) }
sub has { my ($self, $word) = @_; return scalar $self->lines_with($word) }
sub token { my ($self) = @_; return (map { $_->[2] } $self->lines_with('held'))[0] }
sub first_tick { my ($self) = @_; return ($self->clocks('tick'))[0] }
sub last_tick { my ($self) = @_; return ($self->clocks('tick'))[-1] }
sub messages { my ($self, $offset) = @_; return -e "$self->{base}.err" ? slurp_file("$self->{base}.err", $offset) : '' }

# How the call of the library ended, such as "error 42501", and when; nothing while it goes on.
sub outcome
{
	my ($self) = @_;
	my $last = $self->read_on->[-1] // return;
	return ($last->[1] // '') =~ /^(?:done|busy|lost|own|error)$/ ? join ' ', @$last[ 1 .. $#$last ] : ();
}
sub ended_at { my ($self) = @_; return $self->read_on->[-1][0] }

sub say_line { my ($self, @words) = @_; local $SIG{PIPE} = 'IGNORE'; syswrite $self->{input}, "@words\n"; return }
sub end_input { my ($self) = @_; close $self->{input}; return time }

sub signal { my ($self, $signal) = @_; return kill $signal => $self->{pid} }
sub is_stopped { my ($self) = @_; return slurp_file("/proc/$self->{pid}/stat") =~ /\) T/ }

# Lets the process open no file descriptor from that number on. Those that are open stay.
sub limit_files
{
	my ($self, $count) = @_;
	return system('prlimit', "--pid=$self->{pid}", "--nofile=$count:") == 0 || die "prlimit failed\n";
}

# Whether the process has ended; its status is then in {status}.
sub has_exited
{
	my ($self) = @_;
	$self->{status} //= $? if waitpid($self->{pid}, WNOHANG) == $self->{pid};
	return defined $self->{status};
}

sub kill_it
{
	my ($self) = @_;
	return if $self->has_exited;
	$self->signal('KILL');
	waitpid $self->{pid}, 0;
	$self->{status} = $?;
	return;
}

# For a person who looks for the reason of a failure
sub story
{
	my ($self) = @_;
	my @told = map { "@$_" } $self->lines;
	splice @told, 20, -20, '...' if @told > 50;
	return join "\n", "probe of $self->{name}:", @told, 'and on standard error:', substr $self->messages, 0, 5000;
}

1;
