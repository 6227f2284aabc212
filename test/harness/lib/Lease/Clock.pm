# A server whose clock the test sets. The clock runs on from each time that was set.
package Lease::Clock;

use strict;
use warnings;

use Lease::Hosted;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Time::HiRes qw(time);

sub new
{
	my ($class) = @_;
	my $self = bless { file => PostgreSQL::Test::Utils::tempdir() . '/offset', offset => 0 }, $class;
	append_to_file($self->{file}, pack 'q', 0);
	return $self;
}

# Runs a block that starts a server, and loads test/chaos/preload/clock.cpp into that server.
sub preloaded : prototype(&)
{
	my ($start) = @_;
	local $ENV{LD_PRELOAD} = "$Lease::Hosted::top/build/chaos/clock.so";
	return $start->();
}

# Takes the arguments of Lease::Node::make.
sub make_node
{
	my ($self, @arguments) = @_;
	local $ENV{CHAOS_SHARED} = $self->{file};
	return $self->{node} = preloaded { Lease::Node::make(@arguments) };
}

# Takes a timestamp in the time zone of the server.
sub set_to
{
	my ($self, $time) = @_;
	my $epoch = $self->{node}->safe_psql('postgres', "SELECT extract(epoch FROM timestamptz '$time')");
	return $self->advance($epoch - time - $self->{offset});
}

sub advance
{
	my ($self, $seconds) = @_;
	$self->{offset} += $seconds;
	open my $file, '+<:raw', $self->{file} or die $!;
	syswrite $file, pack 'q', $self->{offset} * 1e6 or die $!;
	return close $file;
}

1;
