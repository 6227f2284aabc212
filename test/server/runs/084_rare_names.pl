# leasectl, the metrics, a check and a purge find the runs of rare and retired names without reading those of the frequent jobs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('rare_names', autovacuum => 'off', max_parallel_workers_per_gather => 0);
my $session = Lease::Session->connect($node);

# The first 5,000 runs belong to a retired job. Then 200 names have one run each, and three jobs run by turns.
my $runs = 60_000;
$session->must(qq{
	INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded)
	SELECT CASE WHEN i <= 5000 THEN 'retired' WHEN i <= 5200 THEN 'rare ' || i ELSE 'job ' || i % 3 END, i, 1, i, 'a', t, t, true
	  FROM generate_series(1, $runs) AS i, CAST(now() - ($runs - i) * interval '1 min' AS timestamptz) AS t;
	ANALYZE dist_lock_run});

# A session reports what it has read when it ends.
for my $command ([qw(runs retired)], [qw(forget retired)], [qw(purge retired --older-than 1year)])
{
	my $read = q{SELECT sum(pg_stat_get_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'dist_lock_run%'};
	my $before = $session->must($read);
	my ($status) = Lease::Ctl::run($node, @$command, { PGAPPNAME => 'leasectl' });
	is($status, 0, "leasectl @$command succeeds");
	$node->poll_query_until('postgres', q{SELECT count(*) = 0 FROM pg_stat_activity WHERE application_name LIKE 'leasectl%'}) or die;
	cmp_ok($session->must($read) - $before, '<', $runs / 2, 'and does not read the runs of other names');
}

# Returns how many entries of the table and its indexes the query reads.
sub entries_read
{
	my ($query) = @_;
	my $read = q{SELECT sum(pg_stat_get_xact_tuples_returned(oid)) FROM pg_class WHERE relname LIKE 'dist_lock_run%'};
	my $before = $session->must("BEGIN; $read");
	$session->must($query);
	return $session->must("$read; ROLLBACK") - $before;
}

my ($metrics) = slurp_file("$FindBin::Bin/../../../monitoring/queries.yml") =~ /^lease_run:\n  query: \|\n(.*?)^  metrics:/ms;
cmp_ok(entries_read($metrics), '<', 2000, 'the metrics read some entries for each name');
for my $name ('rare 5100', 'retired')
{
	my $own = $session->must("SELECT count(*) FROM lease_runs WHERE name = '$name'");
	cmp_ok(entries_read("SELECT lease_run_check('$name', '1 year', 'UTC')"), '<', $own + 100, "a check of $name reads only its runs");
	cmp_ok(entries_read("SELECT lease_run_purge('1 h', '$name')"), '<', 6 * $own + 100, "a purge of $name reads only its runs");
}
my $age = $runs - 5200;
for my $keep_last (qw(true false))
{
	my $purge = "SELECT dist_lock_purge_runs('$age min', NULL, $keep_last, now() - interval '$age min' - interval '300 min')";
	cmp_ok(entries_read($purge), '<', 2 * $runs, "with keep_last $keep_last, a purge of all names does not read the table for each");
}

# A purge looks up the last run and the last success of the job. Only the partial index finds them without reading all its runs.
$session->must(qq{TRUNCATE dist_lock_run;
	INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded)
	SELECT 'job', i, 1, i, 'a', t, t, true FROM generate_series(1, $runs) AS i, CAST(now() - ($runs - i) * interval '1 min' AS timestamptz) AS t;
	ANALYZE dist_lock_run});
for my $name ('NULL', q{'job'})
{
	for my $keep_last (qw(true false))
	{
		my $purge = "SELECT dist_lock_purge_runs(interval '$runs min' - interval '1 day', $name, $keep_last, '-infinity')";
		cmp_ok(entries_read($purge), '<', 6 * 24 * 60, "with name $name and keep_last $keep_last, a purge of one day reads only old runs");
	}
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
