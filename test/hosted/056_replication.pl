# Replication can add all tables of the script, because each has a primary key. No call waits for the key of the table
# timeline, and an upgrade keeps the rows that it has twice.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(need_sources);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources('1.3');
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('replication', streaming => 'logical');
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
is(script('remove-hosted') . script('../build/1.3/sql/lease-hosted'), '', 'version 1.3 is installed');
my ($one, $two) = map { Lease::Session->connect($node, user => 'tenant') } 1, 2;
$one->must(q{CALL lease_internal.configure('recovery_grace', '1 h'); INSERT INTO lease_internal.timeline TABLE lease_internal.timeline});
my $rows = q{SELECT name, grants_from FROM lease_internal.timeline WHERE name NOT LIKE '%/%'};    # those of recovery_grace
my $before = $one->must($rows);
is(script('lease-hosted'), '', 'the script upgrades a table with two equal rows');
is($one->must($rows), $before, 'both rows stay');
is($one->must(q{SELECT lease_try('job', 'a', '1 h')}), 't', 'the upgrade begins no recovery period');

my $note = q{SET LOCAL lock_timeout = '1ms'; INSERT INTO lease_internal.timeline VALUES ('next', '2030-01-01')};
$one->must("BEGIN; $note");
is($two->query($note), '', 'two calls note the same timeline without a wait');
$one->must('COMMIT');

SKIP:
{
	my ($libraries) = run_command([ $ENV{PG_CONFIG} // 'pg_config', '--pkglibdir' ]);
	skip('pglogical is not installed for PostgreSQL ' . $node->pg_version, 1) if !-e "$libraries/pglogical.so";
	$node->append_conf('postgresql.conf', 'shared_preload_libraries = pglogical');
	$node->restart;
	$node->safe_psql('postgres', sprintf q{CREATE EXTENSION pglogical; SELECT pglogical.create_node('provider', $$%s$$)}, $node->connstr('postgres'));
	is($node->safe_psql('postgres', q{SELECT pglogical.replication_set_add_all_tables('default', '{public,lease_internal}')}),
		't', 'pglogical adds all tables of both schemas');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
