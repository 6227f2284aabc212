# Runs the same scenario with each client of PostgreSQL in its usual code, directly and through pgbouncer.
# There all of them share the connections to the server.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('clients', listen_addresses => '127.0.0.1');
my $look = Lease::Session->connect($node);
my @clients = clients();
build($node->basedir . '/built', @clients);

my %env = (PGHOST => '127.0.0.1', PGPORT => $node->port, PGDATABASE => 'postgres', PGUSER => scalar getpwuid $>);
run_all($look, 'directly', \%env, @clients);

SKIP:
{
	skip 'pgbouncer is not installed', 1 if !Lease::Clients::works('pgbouncer', '--version');
	my $pooler = Lease::Pooler->start($node, session => 3, transaction => 1);
	# The last round uses a server connection that an earlier round has used.
	for my $mode (qw(session transaction transaction))
	{
		run_all($look, "in $mode mode", { %env, PGPORT => $pooler->port, PGDATABASE => $mode, POOLED => 1 }, @clients);
	}
	$pooler->stop;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
