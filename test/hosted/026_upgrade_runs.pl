# The script upgrades version 1.2, and runs again, while jobs start runs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('upgrade_runs');
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
is(script('remove-hosted') . script('../build/1.2/sql/lease-hosted'), '', 'version 1.2 is installed');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; CREATE ROLE guest');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down()});
my $token = $app->must(q{SELECT lease_try_once('long', 'a', '1 h', 'key')});

my $load = Lease::Node::pgbench_start($node, '-U app -c 4', slurp_file("$Lease::Hosted::top/test/upgrade/runs.pgbench"));
for my $what ('upgrades version 1.2', ('runs again') x 8)
{
	my $count = $owner->must('SELECT count(*) FROM lease_runs');
	eventually($owner, "SELECT count(*) > $count + 4 FROM lease_runs") or BAIL_OUT('the jobs have stopped');
	is(script('lease-hosted'), '', "the script $what while jobs start runs");
}
Lease::Node::pgbench_stop($load, 'no call fails meanwhile');

is($app->query("SELECT lease_run_finish('long', $token), lease_run_start_per('long', 'a', '1 h')"), '|1', 'a run of 1.2 is finished, and the next has a period');
is($owner->must(q{SELECT r, has_table_privilege(r, 'dist_lock_held_run', 'INSERT'), has_table_privilege(r, 'dist_lock_new_run', 'INSERT'),
	has_function_privilege(r, 'lease_try_once_per'::regproc, 'EXECUTE') FROM unnest('{app,guest}'::name[]) AS r}),
	"app|f|t|t\nguest|f|f|f", 'the new objects have the rights of their models');
like(script('../build/1.2/sql/lease-hosted'), qr/newer than this script.*status 3$/s, 'the script of 1.2 refuses the upgraded installation');

$owner->must('GRANT ALL ON dist_lock_held_run, dist_lock_new_run TO app');
is(script('lease-hosted') . $owner->must(q{SELECT has_table_privilege('app', 'dist_lock_held_run', 'INSERT'), has_table_privilege('app', 'dist_lock_new_run', 'UPDATE')}),
	'f|f', 'a second run takes back the rights that reach the runs of other roles');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
