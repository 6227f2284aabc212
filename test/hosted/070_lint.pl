# plpgsql_check finds no wrong name or type, no unused variable and no unreachable code in the script.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Test::More;

$ENV{HOSTED} = 1;
my $node = Lease::Node::make('lint');
plan skip_all => 'plpgsql_check is not installed for PostgreSQL ' . $node->pg_version if (Lease::Node::answer($node, 'CREATE EXTENSION plpgsql_check'))[1];

my $routines = q{pg_proc p JOIN pg_language l ON l.oid = prolang AND lanname = 'plpgsql' AND proowner = 'tenant'::regrole};
cmp_ok($node->safe_psql('postgres', "SELECT count(*) FROM $routines"), '>', 50, 'the routines are found');
# The routines of the runs put their schema into search_path while they run.
is($node->safe_psql('postgres', <<"SQL"), '', 'no finding');
SELECT format('ALTER ROUTINE %s SET search_path = public', p.oid::regprocedure) FROM $routines
WHERE prosrc ~ 'FROM lease_runs|lease_period|set_config..search_path' \\gexec
SET search_path = lease_internal;
SELECT proname, lineno, message FROM $routines,
	public.plpgsql_check_function_tb(p.oid, CASE WHEN prorettype = 'trigger'::regtype THEN 'gate'::regclass ELSE 0 END, fatal_errors => false)
WHERE proname NOT IN ('lease_attach', 'refusal_to_commit', 'may_commit') -- these raise an error on purpose
SQL

$node->stop;
done_testing();
