# The recipes with runs, for psql and pg_cron, do their work once in a period. They record a failure, and free the lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('once');
my $dir = $node->basedir;
sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }
sub outcomes { return sql(q{SELECT string_agg(concat_ws(': ', state, detail), ', ' ORDER BY attempt) FROM lease_runs WHERE name = 'nightly-report'}) }

# With a long period, the test may run over midnight.
my ($first, $nightly, $cron) = map { s/'1 day'/'100 years'/r } examples('first/once.sql', 'psql/nightly.sql', 'nightly/pg_cron.sql');
$first =~ s/^CREATE EXTENSION.*//m if $ENV{HOSTED};
like(sql($first), qr/^1\|[\w-]+\|succeeded$/m, 'once.sql records a success');
sql($first);
is(sql('SELECT count(*) FROM report'), 1, 'once.sql does nothing when it runs again');

sql('CREATE TABLE done (n int); CREATE TABLE divisor AS SELECT 0 AS n');
append_to_file("$dir/nightly.sql", $nightly);
sub status { return scalar $node->psql('postgres', '', extra_params => [ '-f', "$dir/nightly.sql" ], on_error_stop => 0) }
is(status(), 3, 'nightly.sql fails without its report');
append_to_file("$dir/report.sql", "INSERT INTO done VALUES (1);\nSELECT 1 / n FROM divisor;\nINSERT INTO done VALUES (2);\n");
is(status(), 3, 'nightly.sql fails with its report');
is(sql(q{SELECT state FROM leases WHERE name = 'nightly-report'}), 'free', 'the lease is free at once');
sql('UPDATE divisor SET n = 1');
is(status(), 0, "nightly.sql succeeds on the $_ machine") for qw(next last);
is(sql('TABLE done'), "1\n2", 'exactly one machine commits the report');
is(outcomes(), 'failed: , failed: division by zero, succeeded', 'each start is on record');

SKIP:
{
	my $server = 'PostgreSQL ' . $node->pg_version . (Lease::Node::has_assertions($node) ? ' with assertions' : '');
	skip "pg_cron is not installed for $server", 4 if !sql(q{SELECT 1 FROM pg_available_extensions WHERE name = 'pg_cron'});
	$node->append_conf('postgresql.conf', "shared_preload_libraries = 'pg_cron'\ncron.host = '${\ $node->host}'");
	$node->restart;
	sql(q{CREATE EXTENSION pg_cron; DELETE FROM dist_lock_run; TRUNCATE done; UPDATE divisor SET n = 0;
		CREATE PROCEDURE write_report() LANGUAGE sql AS 'INSERT INTO done VALUES (1); SELECT 1 / n FROM divisor'});
	sql($cron =~ s{'\*/10 \* \* \* \*'}{'\@reboot'}r);    # no start has to wait for a full minute

	# Lets pg_cron start the job, and returns the status that pg_cron has recorded.
	my $start = sub {
		sql('TRUNCATE cron.job_run_details');
		$node->restart;
		$node->poll_query_until('postgres', 'SELECT count(end_time) > 0 FROM cron.job_run_details') or BAIL_OUT('pg_cron starts no job');
		return sql('SELECT status FROM cron.job_run_details ORDER BY runid DESC LIMIT 1');
	};
	is($start->(), 'failed', 'pg_cron learns of a failure');
	sql('UPDATE divisor SET n = 1');
	is($start->() . $start->(), 'succeededsucceeded', 'the next start tries again, and a later one finds the job done');
	is(outcomes() . '; ' . sql('TABLE done'), 'failed: division by zero, succeeded; 1', 'both attempts are on record, and the report is there once');

	sql(q{SELECT cron.unschedule('nightly-report');
		INSERT INTO dist_lock (name, token, expiry) SELECT name, 1, now() - interval '11 min' FROM unnest('{order-1,other}'::text[]) AS name});
	sql(examples('requests/purge.sql') =~ s{'\* \* \* \* \*'}{'\@reboot'}r);
	is($start->() . ': ' . sql(q{SELECT name FROM leases WHERE name LIKE 'o%'}), 'succeeded: other', 'pg_cron purges the names of a prefix');
}

$node->stop;
done_testing();
