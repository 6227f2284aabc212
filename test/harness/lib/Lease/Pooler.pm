# A pgbouncer before a node: its databases `session` and `transaction` are the node's database
# postgres, pooled in that mode. Sessions connect to it as to a node.
package Lease::Pooler;

use strict;
use warnings;

use IO::Socket::UNIX;
use Lease::Session;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Time::HiRes qw(sleep);

# start($node, transaction => server connections, session => server connections). With relay => port,
# it reaches the node through a Lease::Relay. user => role is the role of its server connections, and settings => text has
# more lines for its configuration. database => name replaces postgres.
sub start
{
	my ($class, $node, %size) = @_;
	my $relay = delete $size{relay};
	my $server = $relay ? "host=127.0.0.1 port=$relay" : sprintf 'host=%s port=%s', $node->host, $node->port;
	my $port = PostgreSQL::Test::Cluster::get_free_port();
	my $base = $node->basedir . "/pgbouncer.$port";
	my $self = bless { host => $node->host, port => $port, base => $base }, $class;
	my $user = delete $size{user} // getpwuid $>;
	my $database = delete $size{database} // 'postgres';
	my $settings = delete $size{settings} // '';

	append_to_file("$base.ini", "[databases]\n"
		  . join('', map { "$_ = $server dbname=$database user=$user pool_mode=$_ pool_size=$size{$_}\n" } sort keys %size)
		  . <<"SETTINGS");
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = $self->{port}
unix_socket_dir = $self->{host}
auth_type = any
ignore_startup_parameters = extra_float_digits, options
logfile = $base.log
pidfile = $base.pid
$settings
SETTINGS
	return $self->_launch;
}

sub _launch
{
	my ($self) = @_;
	my $out = '';
	$self->{run} = IPC::Run::start([ 'pgbouncer', '-q', "$self->{base}.ini" ], '<', \undef, '>&', \$out);
	for (1 .. 500)
	{
		return $self if IO::Socket::UNIX->new("$self->{host}/.s.PGSQL.$self->{port}");    # the file is there before it listens
		$self->{run}->pump_nb;
		sleep 0.01;
	}
	die "pgbouncer did not start: $out";
}

sub host { return $_[0]{host} }
sub port { return $_[0]{port} }

# Returns a session of the admin console, for commands such as PAUSE and RESUME.
sub console { my ($self) = @_; return Lease::Session->connect($self, database => 'pgbouncer', user => 'pgbouncer') }

# Restarts it as systemd does. After INT, it exits only when the running transactions have finished.
sub restart
{
	my ($self) = @_;
	$self->{run}->signal('INT');
	$self->{run}->finish;
	return $self->_launch;
}

sub stop
{
	my ($self) = @_;
	$self->{run}->kill_kill;
	return;
}

1;
