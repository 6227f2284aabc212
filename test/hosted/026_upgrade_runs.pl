# The script upgrades each release that has runs, and runs again, while jobs start runs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Releases qw(need_sources releases_from);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources(releases_from('1.2'));
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('upgrade_runs');
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; CREATE ROLE guest');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
my $purge = q{SELECT prosrc FROM pg_proc WHERE proname = 'dist_lock_purge_keys'};
my $current_purge = $owner->must($purge);

for my $version (releases_from('1.2'))
{
	my $released = "../build/$version/sql/lease-hosted";
	is(script('remove-hosted') . script($released), '', "version $version is installed");
	$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down()});
	my $token = $app->must(q{SELECT lease_try_once('long', 'a', '1 h', 'key')});
	$app->must(q{SELECT lease_set_note('long', 'a', 'a note')});
	$owner->must(q{GRANT EXECUTE ON FUNCTION lease_break TO guest WITH GRANT OPTION; CALL lease_internal.configure('max_ttl', '2 h')});
	my $newest = $owner->must('SELECT max(oid) FROM pg_proc');
	my $state = qq{SELECT d::text, concat(note, lease_internal.max_ttl()) FROM dist_lock d JOIN leases USING (name) WHERE name = 'long' UNION ALL
		SELECT proname, proacl::text FROM pg_proc WHERE pronamespace = 'public'::regnamespace AND oid <= $newest UNION ALL
		SELECT relname, relacl::text FROM pg_class WHERE relname IN ('dist_lock', 'dist_lock_run', 'leases', 'lease_runs') ORDER BY 1};
	my $before = $owner->must($state);

	my $load = Lease::Node::pgbench_start($node, '-U app -c 4', slurp_file("$Lease::Hosted::top/test/upgrade/runs.pgbench"));
	for my $what ("upgrades version $version", ('runs again') x 4)
	{
		my $count = $owner->must('SELECT count(*) FROM lease_runs');
		eventually($owner, "SELECT count(*) > $count + 4 FROM lease_runs") or BAIL_OUT('the jobs have stopped');
		is(script('lease-hosted'), '', "the script $what while jobs start runs");
	}
	Lease::Node::pgbench_stop($load, 'no call fails meanwhile');
	eventually($owner, q{SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'pgbench'}) or BAIL_OUT('the jobs do not end');

	is($owner->must($state), $before, "the upgrade from $version keeps leases, notes, settings and privileges");
	is($app->query("SELECT lease_run_finish('long', $token), lease_run_start_per('long', 'a', '1 h'), lease_run_purge('1 d')"),
		'|1|0', "a run of $version is finished, and the next has a period");
	is($owner->must(q{SELECT r, has_table_privilege(r, 'dist_lock_held_run', 'INSERT'), has_table_privilege(r, 'dist_lock_new_run', 'INSERT'),
		has_function_privilege(r, 'lease_try_once_per'::regproc, 'EXECUTE'), has_function_privilege(r, 'dist_lock_purge_keys'::regproc, 'EXECUTE')
		FROM unnest('{app,guest}'::name[]) AS r}), "app|f|t|t|t\nguest|f|f|f|f", 'the new objects have the rights of their models');
	is($owner->must($purge), $current_purge, "the upgrade from $version replaces the purge");
	is($app->query('SELECT; LOCK dist_lock_own_run'), '42501', "the rights of $version allow no lock on dist_lock");
	# A patch release can leave the script as it is.
	next if slurp_file("$Lease::Hosted::top/sql/$released-plain.sql") eq slurp_file("$Lease::Hosted::top/sql/lease-hosted-plain.sql");
	like(script($released), qr/newer than this script.*status 3$/s, "the script of $version refuses the upgraded installation");
}

$owner->must('GRANT ALL ON dist_lock_held_run, dist_lock_new_run TO app');
is(script('lease-hosted') . $owner->must(q{SELECT has_table_privilege('app', 'dist_lock_held_run', 'INSERT'), has_table_privilege('app', 'dist_lock_new_run', 'UPDATE')}),
	'f|f', 'a second run takes back the rights that reach the runs of other roles');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
