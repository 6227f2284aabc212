# leasectl as tests run it: beside a node, in the background, and commands that
# leave a trace of how long they were alive.
package Lease::Ctl;

use strict;
use warnings;

use POSIX qw(:sys_wait_h setpgid);
use PostgreSQL::Test::Utils;
use Time::HiRes qw(time sleep);

our $count = 0;

# A harness that was started by nohup has it ignored; a test that wants it so says it.
$SIG{HUP} = 'DEFAULT';

# Returns the file that the command "leasectl" runs.
sub path
{
	my ($path) = grep { -x } map { "$_/leasectl" } split /:/, $ENV{PATH};
	return $path;
}

# start($node, argument, ...): leasectl in a process group of its own. A hash
# as the last argument sets variables of its environment. Its key `stderr` is a
# handle that replaces the file for messages.
sub start { my ($node, @args) = @_; return start_program($node, 'leasectl', @args) }

# Does the same for another program, such as a shell that calls leasectl.
sub start_program
{
	my ($node, $program, @args) = @_;
	my %env = (
		PGHOST     => $node->host,
		PGPORT     => $node->port,
		PGDATABASE => 'postgres',
		%{ ref $args[-1] ? pop @args : {} });
	my $stderr = delete $env{stderr};
	my $base = $node->basedir . '/leasectl' . ++$count;
	my $self = { base => $base, began => time };

	append_to_file("$base.$_", '') for 'out', 'err';
	$self->{pid} = fork // die $!;
	if ($self->{pid} == 0)
	{
		$ENV{$_} = $env{$_} for keys %env;
		setpgid(0, 0);
		# A harness in the background of a shell has these ignored.
		$SIG{$_} = 'DEFAULT' for qw(INT QUIT);
		open STDERR, $stderr ? '>&' : '>', $stderr // "$base.err" or die $!;
		POSIX::close($_) for 3 .. 1023;
		open STDIN, '<', '/dev/null' or die $!;
		open STDOUT, '>', "$base.out" or die $!;
		exec $program, @args or POSIX::_exit(99);
	}
	setpgid($self->{pid}, $self->{pid});
	return bless $self;
}

# Whether it ends within so many seconds.
sub ends
{
	my ($self, $seconds) = @_;
	my $until = time + $seconds;

	while (!defined $self->{status})
	{
		if (waitpid($self->{pid}, WNOHANG) == $self->{pid})
		{
			$self->{status} = $?;
			$self->{took} = time - $self->{began};
		}
		elsif (time > $until) { return 0 }
		else { sleep 0.01 }
	}
	return 1;
}

# Its exit status, as a shell tells it.
sub status
{
	my ($self, $seconds) = @_;

	if (!$self->ends($seconds // 30))
	{
		kill KILL => -$self->{pid};
		waitpid $self->{pid}, 0;
		return 'did not end';
	}
	my $status = $self->{status};
	return $status & 127 ? 'killed by ' . ($status & 127) : $status >> 8;
}

sub signal { my ($self, $signal) = @_; return kill $signal => $self->{pid}; }
sub out { return slurp_file($_[0]->{base} . '.out') }
sub err { return slurp_file($_[0]->{base} . '.err') }

# (status, stdout, stderr)
sub run
{
	my $self = start(@_);
	my $status = $self->status(60);
	return ($status, $self->out, $self->err);
}

# ticker($file, option, ...): a command that writes its pid, and then every 10 ms
# the time. Options: deaf (ignores TERM), fork (has a child that does the same, in
# "$file.child"), quit_on_term (tells the time of the TERM, too).
sub ticker
{
	my ($file, @options) = @_;
	unlink $file, "$file.child";    # or ticks() would see an earlier ticker
	my %is = map { $_ => 1 } @options;
	my $deaf = $is{deaf} ? '$SIG{TERM} = "IGNORE";' : '';
	my $fork = $is{fork} ? '$file .= ".child" if fork == 0;' : '';
	my $script = "use Time::HiRes qw(time sleep); my \$file = shift; $deaf $fork"
	  . 'open my $out, ">", $file or die; $out->autoflush; print $out "$$\n";'
	  . 'while (1) { print $out time, "\n"; sleep 0.01 }';

	return ('perl', '-MIO::Handle', '-e', $script, $file);
}

# until_file($file): a command that prints "on", and ends when the file exists.
sub until_file
{
	my ($file) = @_;
	unlink $file;
	return ('sh', '-c', 'echo on; until [ -e "$0" ]; do sleep 0.05; done', $file);
}

# Fills a pipe or terminal that no process reads.
sub fill
{
	my ($output, $piece) = @_;
	$output->blocking(0);
	1 while syswrite $output, $piece;
	$output->blocking(1);
	return;
}

# Waits until its standard output matches.
sub prints
{
	my ($self, $pattern, $seconds) = @_;
	return wait_for(sub { $self->out =~ $pattern }, $seconds);
}

# Makes the server ask this role for its password. A reload would return before it has taken effect.
sub require_password
{
	my ($node, $role) = @_;
	my $rules = $node->data_dir . '/pg_hba.conf';
	my $others = slurp_file($rules);
	unlink $rules;
	append_to_file($rules, "local all $role scram-sha-256\n$others");
	$node->restart;
	return;
}

# Makes direct waiters block on the hosted script too, as they do if it is older than 1.12.
sub make_waiters_block
{
	my ($node) = @_;
	$node->safe_psql('postgres', 'ALTER FUNCTION dist_lock_schedule RENAME TO hidden_schedule') if $ENV{HOSTED};
	return;
}

sub wait_for
{
	my ($condition, $seconds) = @_;
	my $until = time + ($seconds // 30);

	while (!$condition->())
	{
		return 0 if time > $until;
		sleep 0.01;
	}
	return 1;
}

# The ticker runs.
sub ticks
{
	my ($file) = @_;
	return wait_for(sub { -e $file && slurp_file($file) =~ /\n.*\n/ });
}

# When the ticker was last alive; its process has to be gone.
sub last_tick
{
	my ($file) = @_;
	my ($pid) = split /\n/, slurp_file($file);

	wait_for(sub { !is_alive($pid) }, 10);
	my @complete_lines = slurp_file($file) =~ /(.*)\n/g;
	return is_alive($pid) ? 9e99 : $complete_lines[-1];
}

# Returns the kernel's status line of a process, or an empty string if the process has exited.
sub stat_of
{
	my ($pid) = @_;
	open my $stat, '<', "/proc/$pid/stat" or return '';
	return <$stat> // '';
}

# Zombies do not count.
sub is_alive
{
	my ($pid) = @_;
	return stat_of($pid) =~ /\) [^ZX]/ ? 1 : 0;
}

# Processes called leasectl or lease-guard that work with this node.
sub processes
{
	my ($node) = @_;
	my $host = 'PGHOST=' . $node->host;
	my @found;

	for my $dir (glob '/proc/[0-9]*')
	{
		open my $comm, '<', "$dir/comm" or next;
		next if (<$comm> // '') !~ /^lease(?:ctl|-guard)$/;
		open my $environ, '<', "$dir/environ" or next;
		push @found, $dir =~ /(\d+)/ if grep { $_ eq $host } split /\0/, <$environ> // '';
	}
	return @found;
}

1;
