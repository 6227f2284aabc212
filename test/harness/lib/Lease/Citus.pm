# A throw-away cluster of Citus, which must be installed already.
package Lease::Citus;

use strict;
use warnings;

use Lease::Server;
use PostgreSQL::Test::Utils;
use Test::More;

# Returns a running server with Citus, but without lease.
sub node
{
	my ($name) = @_;
	my $node = Lease::Server->new($name);
	$node->init(extra => [ '--encoding=UTF8', '--locale=C' ]);
	$node->append_conf('postgresql.conf', $_)
	  for 'shared_preload_libraries = citus', 'max_connections = 100', 'log_statement = none', 'citus.shard_count = 2',
	  'citus.enable_statistics_collection = off', q{citus.node_conninfo = 'sslmode=disable'}, sprintf q{citus.local_hostname = '%s'}, $node->host;
	$node->start;
	$node->safe_psql('postgres', 'CREATE EXTENSION citus');
	return $node;
}

sub add_worker
{
	my ($coordinator, $worker) = @_;
	$coordinator->safe_psql('postgres', sprintf q{SELECT citus_add_node('%s', %d)}, $worker->host, $worker->port);
	return $worker;
}

# Returns a coordinator and two workers. Skips the whole test if the server has no Citus.
sub cluster
{
	my ($share) = run_command([ $ENV{PG_CONFIG}, '--sharedir' ]);
	plan skip_all => 'Citus is not installed for this server' if !-e "$share/extension/citus.control";
	my $coordinator = node('coordinator');
	$coordinator->safe_psql('postgres', sprintf q{SELECT citus_set_coordinator_host('%s', %d)}, $coordinator->host, $coordinator->port);
	return ($coordinator, map { add_worker($coordinator, node("worker$_")) } 1 .. 2);
}

1;
