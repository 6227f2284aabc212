# A TCP relay to a node's socket, whose connections can fall silent or break.
package Lease::Relay;

use strict;
use warnings;

use IO::Select;
use IO::Socket::INET;
use IO::Socket::UNIX;
use POSIX ();
use Socket qw(AF_UNIX PF_UNSPEC SOCK_STREAM);

# start($node): its process ID and port. USR1: silent, for all; USR2: silent for
# those that are there, while new ones get through. Neither side is told.
# HUP: what the server says is not passed on.
sub start
{
	my ($node) = @_;
	my $self = Lease::Relay->new($node);
	return ($self->{pid}, $self->{port});
}

# new($node): a relay that also takes orders.
sub new
{
	my ($class, $node) = @_;
	my $listener = IO::Socket::INET->new(Listen => 50, LocalAddr => '127.0.0.1') or die $!;
	socketpair my $orders, my $control, AF_UNIX, SOCK_STREAM, PF_UNSPEC or die $!;
	my $pid = fork // die $!;
	return bless { pid => $pid, port => $listener->sockport, orders => $orders }, $class if $pid;
	# It has no part in the test's own end.
	$SIG{__DIE__} = sub { POSIX::_exit(1) };
	close $orders;
	_relay($node->host . '/.s.PGSQL.' . $node->port, $listener, $control);
}

# Returns when the order is carried out:
#   freeze, thaw      nothing gets through, and neither side is told; on again
#   cut               all connections break, and new ones are refused
#   swallow PATTERN   the next statement like that reaches the server, but its answer is lost, and the
#                     connection breaks
sub order
{
	my ($self, $order) = @_;
	syswrite $self->{orders}, "$order\n";
	sysread $self->{orders}, my $done, 1 or die "the relay has ended: $order";
	return;
}

sub stop
{
	my ($self) = @_;
	kill KILL => $self->{pid};
	waitpid $self->{pid}, 0;
	return;
}

sub _relay
{
	my ($socket, $listener, $control) = @_;
	my ($silent, $mute, $pattern, %peer, %forgotten, %swallowed) = (0, 0);
	local $SIG{USR1} = sub { $silent = 1 };
	local $SIG{HUP} = sub { $mute = 1 };
	local $SIG{USR2} = sub { %forgotten = (%forgotten, %peer); %peer = () };
	local $SIG{TERM} = sub { POSIX::_exit(0) };
	my $end = sub {
		my ($pair) = @_;
		delete @peer{@$pair};
		delete @swallowed{@$pair};
		shutdown $_, 2 for @$pair;
	};
	my %carry_out = (
		freeze => sub { $silent = 1 },
		thaw => sub { $silent = 0 },
		cut => sub { undef $listener; $end->($_) for map { [@$_] } values %peer },
		swallow => sub { $pattern = $_[0] });

	while (1)
	{
		my @all = $silent ? () : (grep { defined } $listener, map { $_->[0] } values %peer);
		@all = grep { !$_->isa('IO::Socket::UNIX') } @all if $mute;
		select undef, undef, undef, 0.05 if !$control && !@all;    # can_read() of nothing does not wait
		for my $from (IO::Select->new($control // (), @all)->can_read(0.05))
		{
			if ($control && $from == $control)
			{
				sysread $control, my $line, 1000;
				if (!$line) { undef $control; last }    # no more orders can come
				my ($order, $argument) = $line =~ /^(\w+) ?(.*)$/;
				$carry_out{$order}->($argument);
				syswrite $control, '.';
				last;
			}
			elsif ($listener && $from == $listener)
			{
				my $client = $listener->accept or next;
				my $server = IO::Socket::UNIX->new($socket) or next;
				$peer{$client} = [ $client, $server ];
				$peer{$server} = [ $server, $client ];
			}
			elsif (my $pair = $peer{$from})
			{
				if (!sysread($from, my $data, 65536) || $swallowed{$from}) { $end->($pair) }
				else
				{
					if (defined $pattern && $data =~ /$pattern/)
					{
						$swallowed{ $pair->[1] } = 1;
						undef $pattern;
					}
					syswrite $pair->[1], $data;
				}
			}
		}
	}
}

1;
