# Renewals are cheap. They stay on their page. One call for many leases needs one commit, and
# takes no lock for each lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('hot');
# The statistics would include the pages that autovacuum reads.
$node->safe_psql('postgres', 'ALTER TABLE dist_lock SET (autovacuum_enabled = off)');

sub updates
{
	$node->safe_psql('postgres', 'SELECT pg_stat_force_next_flush()')
	  if $node->pg_version >= 15;
	return split /\|/,
	  $node->safe_psql('postgres',
		q{SELECT n_tup_upd, n_tup_hot_upd, heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read
		  FROM pg_stat_user_tables JOIN pg_statio_user_tables USING (relname) WHERE relname = 'dist_lock'});
}

# At least 95 % of the updates by $call, which changes $count rows, are HOT. Returns the pages read for each update.
sub hot
{
	my ($what, $count, $call) = @_;
	my ($all, $hot, $pages) = updates();

	$call->();
	$node->poll_query_until('postgres',
		"SELECT n_tup_upd >= $all + $count FROM pg_stat_user_tables WHERE relname = 'dist_lock'")
	  or die 'the statistics do not arrive';
	my ($all_after, $hot_after, $pages_after) = updates();
	my $percent = 100 * ($hot_after - $hot) / ($all_after - $all);
	cmp_ok($percent, '>', 95, "$what: more than 95 % of the updates are HOT");
	note(sprintf '%s: %.1f %% of %d updates', $what, $percent, $all_after - $all);
	return ($pages_after - $pages) / ($all_after - $all);
}

$node->safe_psql('postgres', q{SELECT lease_try('one', 'a', '1 hour')});
hot('10,000 renewals of one lease',
	10_000,
	sub {
		Lease::Node::pgbench_ok($node, '-t 10000 -M prepared', 'renewed',
			q{SELECT 1/lease_renew('one', 'a', '1 hour')::int;});
	});

# Grants 10,000 leases through the function.
$node->safe_psql(
	'postgres', q{
	DO $$
	BEGIN
		FOR i IN 0..9 LOOP
			PERFORM lease_try('n' || n, 'a', '1 hour')
			FROM generate_series(i * 1000 + 1, i * 1000 + 1000) n;
			COMMIT;
		END LOOP;
	END $$;
	VACUUM ANALYZE dist_lock});
is( $node->safe_psql('postgres',
		q{SELECT count(lease_token('n' || n, 'a')) FROM generate_series(1, 10000) n}),
	'10000', '10,000 leases are held');

my $one_by_one = hot('renewals one by one', 3000,
	sub {
		Lease::Node::pgbench_ok($node, '-t 3000 -M prepared -D n=0',
			'renewed one by one',
			q{\set n :n + 1
SELECT 1/lease_renew('n' || :n, 'a', '1 hour')::int;});
	});
my $renew_all = q{
	SELECT lease_renew_all(names, 'a', '1 hour') = names
	FROM (SELECT array_agg('n' || n ORDER BY n) AS names FROM generate_series(1, 10000) n) list};
my $at_once = hot('lease_renew_all', 30_000,
	sub { is($node->safe_psql('postgres', $renew_all), 't', 'lease_renew_all gives the 10,000 names as they came') for 1 .. 3 });
# These checks count work, because the time saved depends on the disk. `make bench-peers BENCH=renewals` measures it.
cmp_ok($at_once, '<=', 1.5 * $one_by_one, 'lease_renew_all reads at most 1.5 times as many pages for each lease as lease_renew');
is($node->safe_psql('postgres', q{SELECT count(DISTINCT xmin::text) FROM dist_lock WHERE name ~ '^n'}),
	'1', 'it renews all 10,000 with one transaction ID');

# 100,000 names in one call are more than the lock table has room for.
is($node->safe_psql('postgres', q{SELECT setting = boot_val FROM pg_settings WHERE name = 'max_locks_per_transaction'}),
	't', 'the lock table has its default size');
$node->safe_psql('postgres',
	q{INSERT INTO dist_lock(name, owner, expiry, token)
	  SELECT 'm' || n, 'a', now() + '1 hour', n FROM generate_series(1, 100000) n});
is( $node->safe_psql('postgres',
		q{WITH r AS MATERIALIZED (
			SELECT lease_renew_all(array_agg('m' || n ORDER BY n DESC), 'a', '2 hours') AS names
			FROM generate_series(1, 100000) n)
		  SELECT cardinality(names), names[1], names[100000] FROM r}),
	'100000|m100000|m1',
	'100,000 names in one call on default settings');
is( $node->safe_psql('postgres',
		q{SELECT count(*) FROM dist_lock WHERE name ~ '^m' AND expiry > now() + '90 min'}),
	'100000', 'and all 100,000 have their new expiry');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
