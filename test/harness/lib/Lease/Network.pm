# A network for one test, in which machines vanish. Each address of 127.0.0.0/8 stands for a machine.
# A test that loads this module starts again in a network namespace that it makes for itself. Load
# the module first.
# Invariant: ip and nft run only in that namespace. It has no device but its own loopback, so no
# packet leaves it, and it ends with the last process of the test.
package Lease::Network;

use strict;
use warnings;

use Exporter 'import';
use Test::More;

our @EXPORT = qw(make_for_machines vanish);

# The namespace that this process was in before it made its own; exec keeps the process ID.
my ($outside) = ($ENV{LEASE_NETWORK_OUTSIDE} // '') =~ /^$$ (.+)/;

sub _namespace { return readlink("/proc/$_[0]/ns/net") // '' }

# Process 1 can belong to another user. Its namespace is then hidden.
sub _is_own
{
	my $own = _namespace('self');
	return $own ne '' && defined $outside && $own ne $outside && $own ne _namespace(1);
}

# Runs ip or nft. Returns what it says if it fails.
sub _configure
{
	my @command = @_;
	die "not in a network namespace of the test: @command" if !_is_own();
	open my $out, '-|', 'sh', '-c', 'exec "$@" 2>&1', 'sh', @command or die "sh: $!";
	my $error = join '', <$out>;
	return close($out) ? '' : "@command: $error";
}

$ENV{PATH} .= ":/usr/sbin:/sbin";    # of ip and nft, for ordinary users
if (!defined $outside)
{
	my @own = qw(unshare --user --map-current-user --keep-caps --net --);
	my $error = qx(@own true 2>&1);
	plan skip_all => "this user cannot create namespaces: $error" if $?;
	$ENV{LEASE_NETWORK_OUTSIDE} = "$$ " . _namespace('self');
	exec @own, $^X, $0 or die "unshare: $!";
}
my $error = _configure(qw(ip link set lo up)) || _configure('nft', 'add table inet machines; add chain inet machines silent { type filter hook input priority 0; }');
plan skip_all => "could not set up the network namespace: $error" if $error;

# Starts a server that these machines can reach.
sub make_for_machines
{
	my ($name, %conf) = @_;
	require Lease::Node;
	my $node = Lease::Node::make($name, listen_addresses => '127.0.0.1', %conf);
	PostgreSQL::Test::Utils::append_to_file($node->data_dir . '/pg_hba.conf', "host all all 127.0.0.0/8 trust\n");
	$node->reload;
	return $node;
}

# These machines lose power: no packet from them or to them arrives.
sub vanish
{
	my $addresses = join ', ', @_;
	for my $end (qw(saddr daddr))
	{
		my $error = _configure('nft', "add rule inet machines silent ip $end { $addresses } drop");
		die $error if $error;
	}
	return;
}

1;
