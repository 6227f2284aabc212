# A new database and each path of updates end with the same objects and rights. An update keeps the runs of each
# version, opens nothing that was closed, and stops no job.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Releases qw(sql_versions_from);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = "$FindBin::Bin/../../..";
my ($current) = slurp_file("$top/lease.control") =~ /^default_version = '(.*)'$/m;
my $node = Lease::Node::make('paths');
$node->safe_psql('postgres', 'CREATE ROLE boss LOGIN; CREATE ROLE app; CREATE ROLE guest; CREATE DATABASE db OWNER boss');
my $admin = Lease::Session->connect($node, database => 'db');
my $dump = $node->basedir . '/dump';

# Creates the extension in this version, and runs each further command in its own transaction.
sub install
{
	my ($version, @commands) = @_;
	$admin->must($_) for 'DROP EXTENSION IF EXISTS lease', "CREATE EXTENSION lease VERSION '$version'", @commands;
	return;
}
my $update = 'ALTER EXTENSION lease UPDATE';

unlike(join('', map { slurp_file($_) } glob "$top/sql/{extension,runs}/*.sql"), qr/(?:INSERT INTO|UPDATE|DELETE FROM) (?:pg_catalog\.)?pg_/, 'the script of a new database writes no catalog');
is($admin->must(qq{SELECT source, path LIKE '%--1.3--%' FROM pg_extension_update_paths('lease') WHERE target = '$current' AND source IN ('1.0', '1.1', '1.2') ORDER BY source}),
	"1.0|f\n1.1|f\n1.2|f", 'no update takes the script from 1.2 to 1.3, which may never get its locks');

my $objects = slurp_file("$top/test/upgrade/objects.sql");
my %defaults = (
	'no default privileges' => [],
	'all for a role' => [ map { "GRANT ALL ON $_ TO app" } qw(TABLES SEQUENCES FUNCTIONS) ],
	'a reader, and no public functions' => [ 'GRANT SELECT ON TABLES TO guest', 'REVOKE ALL ON FUNCTIONS FROM PUBLIC', 'GRANT ALL ON FUNCTIONS TO app' ]);
for my $case (sort keys %defaults)
{
	$admin->must("ALTER DEFAULT PRIVILEGES $_") for @{ $defaults{$case} };
	# A new database records default privileges as initial privileges, as each extension does. The updates remove them.
	my $lines = sub { [ grep { !@{ $defaults{$case} } || !/^rights at first/ } split /\n/, $node->safe_psql('db', $objects) ] };
	install($current);
	my $new = $lines->();
	for my $path ((map { [$_] } sql_versions_from('1.0')), [ '1.0', map { "$update TO '$_'" } sql_versions_from('1.1') ])
	{
		install(@$path, $update);
		is_deeply($lines->(), $new, "$case: @$path, then the update, equals a new database");
	}
	$admin->must('DROP OWNED BY app, guest; ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO PUBLIC');
}

my @dump_by_owner = ('pg_dump', '-U', 'boss', '-f', $dump, $node->connstr('db'));
for my $version ($current, '1.0', sql_versions_from('1.2'))
{
	install($version, $update);
	command_ok(\@dump_by_owner, "$version: the owner of the database dumps it without a grant");
}
for my $hidden (qw(leases dist_lock_note))
{
	install('1.2', "REVOKE SELECT ON $hidden FROM PUBLIC", $update);
	is($admin->must(q{SELECT has_table_privilege('boss', 'dist_lock', 'SELECT')}), 'f', "if $hidden is hidden, the update does not open dist_lock");
}

my @close = ('REVOKE ALL ON ALL TABLES IN SCHEMA public FROM PUBLIC; REVOKE ALL ON ALL ROUTINES IN SCHEMA public FROM PUBLIC',
	'GRANT SELECT ON leases TO app; GRANT ALL ON ALL ROUTINES IN SCHEMA public TO app');
my $open_views = q{SELECT relname FROM pg_class WHERE relnamespace = 'public'::regnamespace
	AND relkind <> 'i' AND has_table_privilege('guest', oid, 'SELECT, INSERT, UPDATE, DELETE')};
my $open_routines = q{SELECT proname FROM pg_proc WHERE pronamespace = 'public'::regnamespace AND has_function_privilege('guest', oid, 'EXECUTE')};
my $run = q{SET LOCAL ROLE app; SELECT lease_run_finish('job', lease_try_once_per('job', 'a', '1 h', '1 h')); SELECT lease_run_forget(name, key) FROM lease_runs};
install('1.1', @close, $update);
is($admin->must("$open_views UNION $open_routines"), '', 'a closed database of 1.1 stays closed');
is($admin->query($run), "\nt", 'its admitted role uses runs');
install('1.1', @close, "$update TO '1.2'", $update);
is($admin->must($open_views), '', 'the update closes the views that the update to 1.2 has opened');
is($admin->query($run), "\nt", 'the admitted role still uses runs');
for my $version (sql_versions_from('1.3'))
{
	install($version, @close, 'GRANT SELECT ON lease_runs, dist_lock_held_run, dist_lock_own_run TO app; GRANT UPDATE ON dist_lock_held_run TO app',
		'GRANT INSERT ON dist_lock_new_run TO app; GRANT DELETE ON dist_lock_own_run TO app', $update);
	is($admin->must("$open_views UNION $open_routines"), '', "a closed database of $version stays closed");
	is($admin->query("$run; SELECT lease_run_purge('0')"), "\nt\n0", 'its admitted role uses and purges runs');
}

install('1.11', 'GRANT EXECUTE ON FUNCTION lease_break TO app, PUBLIC', $update);
is($admin->query('SET LOCAL ROLE app; SELECT lease_skip_recovery()'), '42501', 'a role that may break leases gains no power over other databases');

# Versions 1.2 and 1.3 let a role store values that the next one refuses. For later versions, these are the largest that they accept.
my %odd = (
	'1.2' => q{succeeded = true, finished_at = 'infinity', detail = repeat('x', 2000)},
	'1.3' => q{period = '71582788 months -2147483630 days'},
	map { $_ => q{succeeded = true, finished_at = clock_timestamp(), detail = repeat('x', 1000), period = '100 years'} } sql_versions_from('1.4'));
my ($metrics) = slurp_file("$top/monitoring/queries.yml") =~ /^lease_run:\n  query: \|\n(.*?)^  metrics:/ms;
for my $version (sql_versions_from('1.2'))
{
	install($version, qq{
		REVOKE ALL ON dist_lock_held_run FROM PUBLIC; GRANT ALL ON dist_lock_held_run TO app;
		REVOKE ALL ON FUNCTION dist_lock_add_run, dist_lock_prepare_write, lease_try_once FROM PUBLIC;
		GRANT ALL ON FUNCTION dist_lock_add_run, dist_lock_prepare_write, lease_try_once TO app;
		SET LOCAL ROLE app;
		SELECT lease_run_finish('done', lease_try_once('done', 'a', '1 h', 'key')), lease_try_once('running', 'a', '1 h', 'key'), lease_try_once('odd', 'a', '1 h', 'key');
		UPDATE dist_lock_held_run SET $odd{$version} WHERE name = 'odd'});
	my $columns = $admin->must(q{SELECT string_agg(attname, ', ') FROM pg_attribute WHERE attrelid = 'dist_lock_run'::regclass AND attnum > 0});
	my $rows = "SELECT $columns FROM dist_lock_run ORDER BY name";
	my $before = $admin->must($rows);
	$node->safe_psql('postgres', 'DROP DATABASE IF EXISTS restored WITH (FORCE); CREATE DATABASE restored');
	system_or_bail('pg_dump', '-Fc', '-f', $dump, $node->connstr('db'));
	system_or_bail('pg_restore', '--exit-on-error', '-d', $node->connstr('restored'), $dump);
	$admin->must($update);
	for my $database (qw(db restored))
	{
		my $session = Lease::Session->connect($node, database => $database);
		is($session->must($rows), $before, "$database: all runs of $version are there");
		is($session->send($metrics)->answer->{state}, '', "$database: the metrics read them");
		is($session->query('SET LOCAL ROLE app; LOCK dist_lock_held_run'), '42501', "$database: the grants of $version allow no lock on dist_lock");
		is($session->query(q{SET ROLE app; SELECT lease_try_once('done', 'b', '1 h', 'key'), lease_run_finish('running', lease_token('running', 'a')),
			lease_try_once('new', 'a', '1 h', 'key') > 0, lease_run_purge('0')}), '||t|0', "$database: the role goes on with its runs of $version");
	}
	next if $version ne '1.2';
	is($admin->must(q{SELECT r, has_table_privilege(r, 'dist_lock_held_run', 'INSERT'), has_table_privilege(r, 'dist_lock_new_run', 'INSERT'),
		has_function_privilege(r, 'lease_try_once_per'::regproc, 'EXECUTE') FROM unnest('{app,guest}'::name[]) AS r}),
		"app|f|t|t\nguest|f|f|f", 'the new objects have the rights of their models');
}

$admin = Lease::Session->connect($node);
for my $version (sql_versions_from('1.2'))
{
	install($version);
	my $load = Lease::Node::pgbench_start($node, '-c 4', slurp_file("$top/test/upgrade/runs.pgbench"));
	ok(eventually($admin, 'SELECT count(*) > 10 FROM lease_runs'), "jobs run in version $version");
	# From PostgreSQL 18 on, a single update from 1.2 gives up if it meets a job that finishes. See 078_busy.pl.
	$admin->must("$update TO '1.10'") if $version eq '1.2';
	$admin->must("BEGIN; $update");
	is(Lease::Session->connect($node)->query(q{SELECT lease_try('plain', 'a', '1 h'), lease_renew('plain', 'a', '1 h')}), 't|t', 'an open update blocks no lease');
	my $count = $admin->must('SELECT count(*) FROM lease_runs; COMMIT');
	ok(eventually($admin, "SELECT count(*) > $count + 30 FROM lease_runs"), 'the jobs go on after the update');
	Lease::Node::pgbench_stop($load, "no call fails during the update from $version");
	eventually($admin, q{SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'pgbench'}) or BAIL_OUT('the jobs do not end');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
