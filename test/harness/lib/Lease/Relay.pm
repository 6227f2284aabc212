# A TCP relay to a node's socket, whose connections can fall silent or break.
package Lease::Relay;

use strict;
use warnings;

use IO::Select;
use IO::Socket::INET;
use IO::Socket::UNIX;
use List::Util qw(max min);
use POSIX ();
use Socket qw(AF_UNIX PF_UNSPEC SO_ERROR SOCK_STREAM);
use Time::HiRes qw(time);

my $cancel_request = pack 'NN', 16, 80_877_102;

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
	my $self = { path => $node->host . '/.s.PGSQL.' . $node->port, listener => $listener, control => $control, links => {}, delay => 0, rejects_until => 0 };
	undef $listener;
	_relay($self);
}

# Returns when the order is carried out:
#   freeze            nothing gets through, and neither side is told
#   stall             the same for the present connections, while new ones get through
#   slow SECONDS      each answer takes that long
#   thaw              ends these three
#   retransmit        ends a stall as packet loss ends: what a client has sent arrives, unless it has reset its connection
#   endings           waits for the client's end of each stalled connection, and returns "reset", "closed" or "open"
#   delayed           returns how many connections have an answer that waits in the relay
#   break             all connections break
#   cut               the same, and new ones are refused
#   refuse            new connections are refused, while the present ones go on
#   reject SECONDS    for so long, new connections are closed immediately, as by a proxy that has no server
#   slow_logins SECONDS   the first answer on a new connection takes that long
#   swallow PATTERN   the next statement like that reaches the server, but its answer is lost, and the
#                     connection breaks
#   requests          returns the names of the requests so far: "connect", or the first lease function or view
#                     other than lease_recovery_end that a statement qualifies with a schema, or "query".
#                     Repeats are NAME#2, NAME#3 and so on.
#   fault drop|hang request|response NAME
#                     at that request, or at its response, the connection breaks or stalls
#   linger            cancel requests reach the server, but their connections stay open, as with a busy pooler
#   cancels           returns "open" for each of these connections, or "closed" if its client has gone
sub order
{
	my ($self, $order) = @_;
	syswrite $self->{orders}, "$order\n";
	sysread $self->{orders}, my $answer, 65536 or die "the relay has ended: $order";
	chomp $answer;
	return $answer;
}

sub stop
{
	my ($self) = @_;
	kill KILL => $self->{pid};
	waitpid $self->{pid}, 0;
	return;
}

# The rest runs in the process of the relay. A link has the sockets of one connection, and the answers that are delayed.

sub _links { my ($self) = @_; return values %{ $self->{links} } }

sub _accept
{
	my ($self) = @_;
	my $client = $self->{listener}->accept or return;
	return if time < $self->{rejects_until};
	my $server = IO::Socket::UNIX->new($self->{path}) or return;
	$self->{links}{$client} = { client => $client, server => $server, answers => [], first_delay => $self->{login_delay} };
	return;
}

sub _end
{
	my ($self, $link) = @_;
	delete $self->{links}{ $link->{client} };
	$link->{is_over} = 1;
	shutdown $link->{$_}, 2 for qw(client server);
	return;
}

# Adds a request to the list, and returns the fault that was ordered for it, or an empty string.
sub _note_request
{
	my ($self, $data) = @_;
	my $is_startup = $data =~ /^\0...\0\x03/s;
	return '' if !$is_startup && $data !~ /^P/;
	my $name = $is_startup ? 'connect' : $data =~ /\.(lease(?!_recovery_end)\w+)/ ? $1 : 'query';
	my $count = ++$self->{counts}{$name};
	$name .= "#$count" if $count > 1;
	$self->{requests} .= "$name ";
	return $self->{faults}{$name} // '';
}

sub _read_client
{
	my ($self, $link) = @_;
	sysread $link->{client}, my $data, 65536 or return _end($self, $link);
	my $fault = _note_request($self, $data);
	return _end($self, $link) if $fault eq 'drop request';
	$link->{is_swallowed} = 1 if $fault eq 'drop response';
	$link->{is_stalled} = 1 if $fault =~ /^hang/;
	return if $fault eq 'hang request';
	if (defined $self->{pattern} && $data =~ /$self->{pattern}/)
	{
		$link->{is_swallowed} = 1;
		delete $self->{pattern};
	}
	if ($self->{cancels} && index($data, $cancel_request) == 0)
	{
		$link->{is_drained} = 1;
		push @{ $self->{cancels} }, $link;
	}
	return syswrite $link->{server}, $data;
}

# An empty answer stands for the end of the connection.
sub _read_server
{
	my ($self, $link) = @_;
	return _end($self, $link) if $link->{is_swallowed};
	my $data = '';
	sysread $link->{server}, $data, 65536 or $link->{is_drained} = 1;
	return push @{ $link->{answers} }, { due => time + (delete $link->{first_delay} // $self->{delay}), data => $data };
}

sub _answer
{
	my ($self, $link) = @_;
	while (@{ $link->{answers} } && $link->{answers}[0]{due} <= time)
	{
		my $data = shift(@{ $link->{answers} })->{data};
		$data eq '' ? _end($self, $link) : syswrite $link->{client}, $data;
	}
	return;
}

sub _await_ending
{
	my ($client) = @_;
	while (IO::Select->new($client)->can_read(30))
	{
		my $count = sysread $client, my $discarded, 65536;
		return defined $count ? 'closed' : 'reset' if !$count;
	}
	return 'open';
}

sub _obey
{
	my ($self) = @_;
	sysread $self->{control}, my $line, 1000 or return delete $self->{control};    # no more orders can come
	my ($order, $argument) = $line =~ /^(\w+) ?(.*)$/;
	my %carry_out = (
		freeze => sub { $self->{is_frozen} = 1 },
		stall => sub { $_->{is_stalled} = 1 for _links($self) },
		slow => sub { $self->{delay} = $argument },
		thaw => sub { $_ = 0 for @$self{qw(is_frozen delay)}; $_->{is_stalled} = 0 for _links($self) },
		retransmit => sub { $_->{client}->sockopt(SO_ERROR) ? _end($self, $_) : delete $_->{is_stalled} for _links($self) },
		endings => sub { join ' ', map { _await_ending($_->{client}) } grep { $_->{is_stalled} } _links($self) },
		delayed => sub { scalar grep { @{ $_->{answers} } } _links($self) },
		break => sub { _end($self, $_) for _links($self) },
		cut => sub { delete $self->{listener}; _end($self, $_) for _links($self) },
		refuse => sub { delete $self->{listener} },
		reject => sub { $self->{rejects_until} = time + $argument },
		slow_logins => sub { $self->{login_delay} = $argument },
		swallow => sub { $self->{pattern} = $argument },
		requests => sub { $self->{requests} // '' },
		fault => sub { my ($fault, $name) = $argument =~ /(.*) (.*)/; $self->{faults}{$name} = $fault },
		linger => sub { $self->{cancels} = [] },
		cancels => sub { join ' ', map { $_->{is_over} ? 'closed' : 'open' } @{ $self->{cancels} } });
	my $answer = $carry_out{$order}->();
	return syswrite $self->{control}, $order =~ /^(?:cancels|delayed|endings|requests)$/ ? "$answer\n" : "\n";
}

sub _relay
{
	my ($self) = @_;
	local $SIG{USR1} = sub { $self->{is_frozen} = 1 };
	local $SIG{USR2} = sub { $_->{is_stalled} = 1 for _links($self) };
	local $SIG{HUP} = sub { $self->{is_mute} = 1 };
	local $SIG{TERM} = sub { POSIX::_exit(0) };
	local $SIG{PIPE} = 'IGNORE';

	while (1)
	{
		my @links = $self->{is_frozen} ? () : grep { !$_->{is_stalled} } _links($self);
		_answer($self, $_) for @links;
		@links = grep { !$_->{is_over} } @links;
		my @sockets = grep { defined } $self->{control}, $self->{is_frozen} ? undef : $self->{listener},
		  map { ($_->{client}, $self->{is_mute} || $_->{is_drained} ? () : $_->{server}) } @links;
		# A signal can come just before the wait. An order always ends it, so hundreds of relays need not poll.
		my $pause = max 0, min $self->{control} ? 10 : 0.05, map { $_->{due} - time } map { $_->{answers}[0] // () } @links;
		Time::HiRes::sleep($pause) if !@sockets;    # can_read() of nothing does not wait
		my %is_ready = map { $_ => 1 } IO::Select->new(@sockets)->can_read($pause);

		if ($is_ready{ $self->{control} // '' }) { _obey($self); next }
		_accept($self) if $is_ready{ $self->{listener} // '' };
		_read_client($self, $_) for grep { $is_ready{ $_->{client} } } @links;
		_read_server($self, $_) for grep { $is_ready{ $_->{server} } && !$_->{is_over} && !$_->{is_drained} } @links;
	}
}

1;
