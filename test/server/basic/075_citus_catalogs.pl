# The extension reads two catalogs of Citus. Here they are plain tables. test/citus has the tests with a real cluster.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Test::More;

my $node = Lease::Node::make('catalogs', allow_system_table_mods => 'on');
my @calls = (q{SELECT lease_try('job', 'me', '1 h')}, q{CALL lease_acquire('job', 'me', '1 h')}, q{SELECT lease_fence('job', 1)},
	map { "SELECT lease_${_}_each('{job}', '{me}', '{1 h}')" } qw(try release));
sub state_of { my ($sql) = @_; return (Lease::Node::answer($node, $sql))[1] }

$node->safe_psql('postgres', q{CREATE TABLE pg_catalog.pg_dist_local_group AS SELECT 0 AS groupid;
	CREATE TABLE pg_catalog.pg_dist_partition AS SELECT 'pg_class'::regclass AS logicalrelid});
is($node->safe_psql('postgres', $calls[0]), 't', 'a coordinator grants leases');

$node->safe_psql('postgres', q{INSERT INTO pg_dist_partition VALUES ('dist_lock')});
is(state_of($_), '55000', "a distributed dist_lock refuses $_") for @calls;

$node->safe_psql('postgres', 'UPDATE pg_dist_local_group SET groupid = 1');
is(state_of('DROP EXTENSION lease; CREATE EXTENSION lease'), '', 'a worker creates the extension');
is(state_of($_), '55000', "a worker refuses $_") for @calls;

$node->stop;
done_testing();
