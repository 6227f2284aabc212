# An old snapshot of another session keeps all dead versions of a lease's row. They must neither slow down
# renewals nor hide the row from a reader.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('snapshot');

sub old_snapshot
{
	my $session = $node->background_psql('postgres', on_error_stop => 1);

	$session->query_safe('BEGIN ISOLATION LEVEL REPEATABLE READ');
	$session->query_safe('SELECT count(*) FROM pg_class');
	return $session;
}

# Returns how many pages of the table and its indexes a thousand renewals read, from the cache or the disk.
sub pages_for_thousand_renewals
{
	my ($session) = @_;
	my $pages = q{SELECT heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read FROM pg_statio_user_tables WHERE relname = 'dist_lock'};

	$session->must('SELECT pg_stat_force_next_flush()');
	my $before = $session->must($pages);
	$session->must(q{DO $$ BEGIN FOR i IN 1 .. 1000 LOOP PERFORM 1/lease_renew('k', 'a', '1 hour')::int; COMMIT; END LOOP; END $$});
	$session->must('SELECT pg_stat_force_next_flush()');
	return $session->must($pages) - $before;
}

# Autovacuum is off for the table, because its pages would count, too.
my $renewer = Lease::Session->connect($node);
$renewer->must(q{ALTER TABLE dist_lock SET (autovacuum_enabled = off); SELECT lease_try('k', 'a', '1 hour')});
my $holder = old_snapshot();
my @pages = map { pages_for_thousand_renewals($renewer) } 1 .. 60;
cmp_ok($pages[0], '>=', 1000, 'the statistics count the pages that renewals read');
cmp_ok($pages[-1], '<=', 1.5 * $pages[0],
	'60,000 renewals under an old snapshot: the last thousand read at most 1.5 times as many pages as the first');
note("pages for each thousand renewals: @pages");
$renewer->must('ALTER TABLE dist_lock RESET (autovacuum_enabled)');
$renewer->quit;

# A session without cached TIDs must find the row among all these versions.
is( $node->safe_psql('postgres',
		q{SELECT lease_token('k', 'a') > 0, lease_try('k', 'b', '1 min'), lease_renew('k', 'a', '1 hour')}),
	't|f|t', 'a new session finds the lease');
$holder->query_safe('COMMIT');
$holder->quit;

# These are more leases than a session caches TIDs for, and 360 rounds are an hour at a TTL of 30 s.
$node->safe_psql('postgres', 'CREATE DATABASE many');
my ($batcher, $other, $report) = map { Lease::Session->connect($node, database => 'many') } 1 .. 3;
$batcher->must(q{CREATE EXTENSION lease; CREATE TABLE held AS
	SELECT names, lease_try_all(names, 'a', '1 hour') AS tokens FROM (SELECT ARRAY(SELECT 'job' || generate_series(1, 1000))) AS n (names)});
my $renew_each = q{SELECT true = ALL (lease_renew_each(names, array_fill(text 'a', '{1000}'), array_fill(interval '1 hour', '{1000}'), tokens)) FROM held};
my $each_lease = 'FROM held, unnest(names, tokens) AS lease (name, token)';
$report->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
is(scalar(grep { $batcher->must($renew_each) eq 't' } 1 .. 360), 360, '1,000 leases are renewed 360 times under an old snapshot');
for my $case (
	[ $batcher, 'a batch renewal', $renew_each ],
	[ $other, 'a failed attempt of another session', "SELECT lease_try(name, 'b', '1 hour') $each_lease" ],
	[ $other, 'a fence of another session', "SELECT lease_fence(name, token) $each_lease" ],
	[ $other, 'a renewal by another session', "SELECT lease_renew(name, 'a', '1 hour') $each_lease" ])
{
	my ($session, $call, $sql) = @$case;
	my ($hit, $read) = $session->must("EXPLAIN (ANALYZE, BUFFERS, FORMAT YAML) $sql") =~ /Shared Hit Blocks: (\d+)\s+Shared Read Blocks: (\d+)/
	  or die 'EXPLAIN shows no pages';
	cmp_ok(($hit + $read) / 1000, '<=', 30, "$call then reads at most 30 pages for each lease");
}
$_->quit for $batcher, $other, $report;

# Updates that are never HOT, and readers.
my $script = q{\if :client_id < 2
SELECT 1/lease_renew('moving', 'a', '1 hour')::int;
\elif :client_id = 2
SELECT 1/(NOT lease_try('moving', 'b', '1 hour'))::int;
\else
SELECT 1/(coalesce(lease_token('moving', 'a'), 0) = :token)::int;
\endif
};

sub never_missing
{
	my ($what) = @_;
	my $token = $node->safe_psql('postgres', q{
		SELECT lease_try('moving', 'a', '1 hour');
		SELECT lease_token('moving', 'a')});
	$token =~ s/.*\n//;

	Lease::Node::pgbench_ok($node, "-T 3 -c 5 -j 2 -M prepared -D token=$token",
		"$what: the lease is never seen as missing", $script);
	# Each transaction uses a new session, which has no cached TIDs.
	my $writer = Lease::Node::pgbench_start($node, '-M prepared',
		q{SELECT 1/lease_renew('moving', 'a', '1 hour')::int;});
	Lease::Node::pgbench_ok($node, "-T 2 -c 2 -C -D token=$token",
		"$what: nor by new sessions",
		q{SELECT 1/(coalesce(lease_token('moving', 'a'), 0) = :token)::int;
SELECT 1/(NOT lease_try('moving', 'b', '1 hour'))::int;
});
	Lease::Node::pgbench_stop($writer, "$what: the writer was at it all the time");
	is($node->safe_psql('postgres',
			q{SELECT token FROM dist_lock WHERE name = 'moving' AND owner = 'a'}),
		$token, "$what: the same tenure at the end");
	return;
}

$holder = old_snapshot();
never_missing('page full, old snapshot held');
# An index on a column that each renewal changes prevents all HOT updates.
$node->safe_psql('postgres', 'CREATE INDEX ON dist_lock (renewed_at)');
never_missing('every update non-HOT, old snapshot held');

# An index scan can read all dead versions, so a session needs one only when the row has moved to another page.
my @renewers = map { Lease::Session->connect($node) } 1, 2;
my $scans = q{SELECT idx_scan FROM pg_stat_xact_user_tables WHERE relname = 'dist_lock'};
my $index_scans = 0;
for my $session ((@renewers) x 200)
{
	$session->must('BEGIN');
	$index_scans -= $session->must($scans);
	$session->must(q{SELECT 1/lease_renew('k', 'a', '1 hour')::int});
	$index_scans += $session->must($scans);
	$session->must('COMMIT');
}
cmp_ok($index_scans, '<', 100, "of 400 renewals by two sessions in turn, most follow the other's non-HOT update without the index");
$_->quit for @renewers;
$holder->query_safe('COMMIT');
$holder->quit;
never_missing('every update non-HOT, versions pruned');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
