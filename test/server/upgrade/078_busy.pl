# The update of both forms ends while transactions use the runs without a gap, and none of them fails.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Releases qw(need_sources sql_versions_from);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources(sql_versions_from('1.2'));
my $node = Lease::Node::make('busy');
my $admin = Lease::Session->connect($node);
$admin->must('DROP EXTENSION lease');

my $start = q{SELECT lease_try_once('job :client_id', 'a', '1 h', gen_random_uuid()::text)};
my $finish = q{SELECT lease_run_finish('job :client_id', lease_token('job :client_id', 'a'))};
# Each script keeps its transactions open for 0.4 s. The four clients are 0.1 s apart.
my %transactions = (
	'start and finish' => "BEGIN; $start; SELECT pg_sleep(0.4); $finish; COMMIT;",
	'finish and start' => "BEGIN; $finish; SELECT pg_sleep(0.4); $start; COMMIT;",
	'try, start and finish' => "BEGIN; SELECT lease_try('job :client_id', 'a', '1 h'); SELECT pg_sleep(0.4); $start; $finish; COMMIT;");
my %forms = (
	extension => { install => sub { "CREATE EXTENSION lease VERSION '$_[0]'" }, update => 'ALTER EXTENSION lease UPDATE' },
	hosted => {
		# With this setting, each try reads a table that the update changes.
		install => sub { slurp_file("$Lease::Hosted::top/build/$_[0]/sql/lease-hosted-plain.sql") . "CALL lease_internal.configure('recovery_grace', '1 min')" },
		update => slurp_file("$Lease::Hosted::top/sql/lease-hosted-plain.sql") });

sub install
{
	my ($form, $version) = @_;
	$admin->must('DROP SCHEMA IF EXISTS public, lease_internal CASCADE; CREATE SCHEMA public');
	return $admin->must($forms{$form}{install}->($version));
}

for my $form (sort keys %forms)
{
	for my $case ([ '1.2', 'start and finish' ], [ '1.3', 'finish and start' ], map { [ $_, 'try, start and finish' ] } sql_versions_from('1.3'))
	{
		my ($version, $kind) = @$case;
		install($form, $version);
		$admin->must($start =~ s/:client_id/$_/r) for $kind eq 'finish and start' ? 0 .. 3 : ();
		my $load = Lease::Node::pgbench_start($node, '-c 4 -D first=1',
			"\\if :first\nSELECT pg_sleep(0.1 * :client_id);\n\\set first 0\n\\endif\n" . $transactions{$kind} =~ s/; /;\n/gr);
		my $has_finished = q{SELECT count(DISTINCT name) = 4 FROM lease_runs WHERE finished_at > '%s'};
		eventually($admin, sprintf $has_finished, '-infinity') or BAIL_OUT('the jobs do not run');
		my $answer = $admin->send($forms{$form}{update})->answer;
		is($answer->{state}, '', "$form: the update from $version ends beside transactions that $kind runs");
		note("it took $answer->{seconds} s");
		ok(eventually($admin, sprintf $has_finished, $admin->must('SELECT now()')), "$form: the jobs of $version go on");
		Lease::Node::pgbench_stop($load, "$form: no call fails during the update from $version");
		eventually($admin, q{SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name = 'pgbench'}) or BAIL_OUT('the jobs do not end');
	}
}

install('extension', '1.3');
my $reader = Lease::Session->connect($node);
$reader->must('BEGIN; TABLE lease_runs');
is($admin->query(q{SET LOCAL lock_timeout = '100ms'; ALTER EXTENSION lease UPDATE}), '55P03', 'lock_timeout limits the wait for an open transaction');
$admin->send('ALTER EXTENSION lease UPDATE');
ok(eventually($reader, "SELECT pg_backend_pid() = ANY (pg_blocking_pids($admin->{pid}))"), 'without it, the update waits');
is(Lease::Session->connect($node)->query(q{SELECT lease_run_finish('job', lease_try_once('job', 'a', '1 h', 'key')), true}), '|t', 'a job runs meanwhile');
$reader->must('COMMIT; BEGIN; TABLE dist_lock_run');
is($admin->answer->{state}, '', 'the update from 1.3 does not wait for a reader of the table, such as a dump');
$reader->must('COMMIT');

install('extension', '1.3');
my ($vacuum, $job) = map { Lease::Session->connect($node) } 1 .. 2;
$vacuum->must('BEGIN; ANALYZE dist_lock_run');    # This holds the same lock as VACUUM.
my ($status, undef, $warning) = $node->psql('postgres', 'ALTER EXTENSION lease UPDATE');
is($status, 0, 'the update from 1.3 does not wait for a VACUUM, because that would block jobs');
like($warning, qr/WARNING:  the tables of extension "lease" keep their old comments/, 'it reports what it has skipped');
$vacuum->must('COMMIT');

install('extension', '1.5');
$vacuum->must('BEGIN; ANALYZE dist_lock_run');
$admin->send('ALTER EXTENSION lease UPDATE');
ok(eventually($reader, "SELECT $vacuum->{pid} = ANY (pg_blocking_pids($admin->{pid}))"), 'the update from 1.5 waits for the VACUUM');
is($job->query(q{BEGIN; SELECT lease_run_finish('job', lease_try_once_per('job', 'a', '1 h', '1 h')), true}), '|t', 'a job runs meanwhile');
$vacuum->must('COMMIT');
is($admin->answer->{state}, '', 'the update from 1.5 does not wait for the open transaction of that job');
$job->must('COMMIT');

my $admin_waits = "SELECT $reader->{pid} = ANY (pg_blocking_pids($admin->{pid}))";
install('extension', '1.10');
$reader->must('BEGIN; TABLE leases');
is($admin->query(q{SET LOCAL lock_timeout = '100ms'; ALTER EXTENSION lease UPDATE}), '55P03', 'lock_timeout limits the wait for a reader of leases');
$admin->send('ALTER EXTENSION lease UPDATE');
ok(eventually($job, $admin_waits), 'without it, the update waits');
is($job->query('SELECT count(*) FROM leases'), '0', 'others read leases meanwhile');
$reader->must('COMMIT');
is($admin->answer->{state}, '', 'the update ends after that reader');

install('extension', '1.10');
$admin->must('CREATE TABLE migrated ()');
$reader->must('BEGIN; TABLE leases');
$admin->must('BEGIN; ALTER TABLE migrated ADD id integer');
$job->send('SELECT count(*) FROM migrated');
eventually($vacuum, "SELECT $admin->{pid} = ANY (pg_blocking_pids($job->{pid}))") or BAIL_OUT('the job does not wait');
like($admin->send('ALTER EXTENSION lease UPDATE')->answer->{hint}, qr/in a transaction of its own/,
	'in a migration that blocks a job, the update gives up');
$admin->must('ROLLBACK');
is($job->got, '0', 'that job goes on');
$reader->must('COMMIT');

# From PostgreSQL 18 on, the lease_run_finish of version 1.2 itself reads leases before it locks a view of the runs.
for my $case ([ 'the job', $job ], [ 'another session', $reader ])
{
	my ($who, $session) = @$case;
	install('extension', '1.2');
	my $token = $job->must(q{SELECT lease_try_once('job', 'a', '1 h', 'key')});
	$session->must('BEGIN; TABLE leases');
	$admin->must(q{BEGIN; ALTER EXTENSION lease UPDATE TO '1.10'});
	$job->send("SELECT lease_run_finish('job', $token), true");
	eventually($vacuum, "SELECT $admin->{pid} = ANY (pg_blocking_pids($job->{pid}))") or BAIL_OUT('the job does not wait');
	like($admin->send('ALTER EXTENSION lease UPDATE')->answer->{hint}, qr/UPDATE TO '1.10', commit/,
		"if $who has read leases, the update from 1.2 gives up");
	$admin->must('ROLLBACK');
	is($job->got, '|t', 'the job finishes');
	$session->must('COMMIT');
	$admin->must(q{ALTER EXTENSION lease UPDATE TO '1.10'});
	is($admin->send('ALTER EXTENSION lease UPDATE')->answer->{state}, '', 'the two steps of the hint work');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
