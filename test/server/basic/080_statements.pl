# The statements of the client libraries and of leasectl, as clients/generate-statements.pl writes them, ignore search_path.
# The one that inspects a connection refuses exactly the roles whose job could start and then fail.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use File::Path qw(make_path);
use Lease::Node;
use Lease::Session;
use List::Util qw(uniq);
use PostgreSQL::Test::Utils qw(append_to_file run_command slurp_file system_or_bail);
use Test::More;

my $schema = '"Our Leases"';
my $role = '"Night ""Shift"""';
my $clients = "$FindBin::Bin/../../../clients";
my %statements = (
	slurp_file("$clients/go/lease/sql.go") =~ /^const sql(\w+) = "(.*)"$/gm,
	slurp_file("$clients/leasectl/db/sql.hpp") =~ /^inline constexpr const char \*(\w+) = "(.*)";$/gm);
my $words = join ',', uniq map { /\b[a-z]\w+/g } values %statements;

# Shadows each operator, and each function, type and table whose name occurs in a statement.
my $create_decoys = <<"SQL";
CREATE SCHEMA decoy;
GRANT USAGE ON SCHEMA decoy TO PUBLIC;
DO \$\$ DECLARE command text; BEGIN
    FOR command IN
        SELECT format('CREATE OPERATOR decoy.%s (%s RIGHTARG = %s, FUNCTION = %s)',
                      oprname, 'LEFTARG = ' || NULLIF(oprleft, 0)::regtype || ',', oprright::regtype, oprcode::oid::regproc)
          FROM pg_operator
        UNION ALL
        SELECT format('CREATE FUNCTION decoy.%I(%s) RETURNS integer LANGUAGE internal AS ''int4in''', proname, oidvectortypes(proargtypes))
          FROM pg_proc WHERE proname = ANY ('{$words}') AND pronamespace IN ('pg_catalog'::regnamespace, '$schema'::regnamespace)
        UNION ALL
        SELECT DISTINCT format('CREATE TABLE decoy.%I ()', typname) FROM pg_type WHERE typname = ANY ('{$words}')
    LOOP
        EXECUTE command;
    END LOOP;
END \$\$
SQL

my $node = Lease::Node::make('statements');
$node->safe_psql('postgres', "CREATE ROLE $role");
my $admin;

sub connect_to_new
{
	my ($database) = @_;
	$node->safe_psql('postgres', "CREATE DATABASE $database");
	$admin = Lease::Session->connect($node, database => $database);
	return $admin->must("CREATE SCHEMA $schema; GRANT USAGE ON SCHEMA $schema TO PUBLIC; SET search_path = $schema");
}

# Returns the tree of a statement after all its names are resolved. Parameters become NULL, which has no type either.
sub parsed
{
	my ($sql, $path) = @_;
	$sql = $sql =~ s/\@\./$schema./gr =~ s/\$\d/NULL/gr;
	$sql = $sql =~ s/^CALL .*?\(/ROW(/r =~ s/\w+ => //gr;    # A function can contain only the arguments of a CALL.
	$sql = "SELECT $sql" if $sql !~ /SELECT|DELETE/;
	$admin->must("BEGIN; SET LOCAL search_path = $path; CREATE FUNCTION public.parsed() RETURNS void BEGIN ATOMIC $sql; END");
	my $tree = $admin->must(q{RESET search_path; SELECT prosqlbody FROM pg_proc WHERE proname = 'parsed'});
	$admin->must('ROLLBACK');
	return $tree =~ s/:(?:\w*location|stmt_len|\w*list_start|\w*list_end) \S+//gr;
}

sub as_written { my ($sql) = @_; return $sql =~ s/OPERATOR\(pg_catalog\.(\S+)\)/$1/gr =~ s/'[^']*'(*SKIP)(*FAIL)|pg_catalog\.//gr }

sub inspect
{
	my ($column, $path) = @_;
	$admin->must("BEGIN; SET LOCAL ROLE $role; SET LOCAL search_path = " . ($path // 'public'));
	my $value = $admin->must("SELECT $column FROM ($statements{InspectConnection}) AS i");
	$admin->must('ROLLBACK');
	return $value;
}

sub refusal_for { my (@functions) = @_; return 'the role lacks privileges: run GRANT EXECUTE ON FUNCTION ' . join(', ', map { "$schema.$_" } @functions) . " TO $role;" }

# Returns those columns while the role lacks one routine.
sub without
{
	my ($routine, $columns) = @_;
	$admin->must("REVOKE EXECUTE ON ROUTINE $routine FROM PUBLIC");
	my $value = inspect($columns);
	$admin->must("GRANT EXECUTE ON ROUTINE $routine TO PUBLIC");
	return $value;
}

sub check_privileges
{
	my @for_lease = qw(lease_token lease_recovery_end lease_renew lease_renew_each lease_release lease_release_nowait);
	my @for_run = qw(lease_run_finish lease_fence dist_lock_prepare_write);
	is(without($_, 'refusal, run_refusal'), refusal_for($_) . '|' . refusal_for($_), "each job needs $_") for @for_lease;
	is(without($_, 'refusal, run_refusal'), '|' . refusal_for($_), "only a run needs $_") for @for_run;
	my %options = (
		lease_renew_all => 't|t|t', lease_try_each => 'f|t|t', lease_release_each => 'f|t|t', lease_try => 't|f|f',
		lease_poll => 't|f|t', lease_acquire => 't|f|t', lease_poll_all => 't|t|f', lease_acquire_all => 't|t|f');
	is(without($_, 'may_batch, may_poll_one, may_poll_all'), $options{$_}, "the options without $_") for sort keys %options;

	$admin->must("REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA $schema FROM PUBLIC");
	is(inspect('run_refusal'), refusal_for(@for_lease, @for_run), 'one GRANT names all that is missing');
	$admin->must(inspect('run_refusal') =~ s/.*?: run //r);
	is(inspect('run_refusal'), '', 'and is enough');

	my $renew = 'lease_renew(text, text, interval, bigint)';
	$admin->must("CREATE FUNCTION lease_renew(integer) RETURNS integer RETURN 1; REVOKE EXECUTE ON FUNCTION $renew FROM $role");
	is(inspect('refusal', $_), refusal_for($renew), "an overload is no substitute, with search_path $_") for 'public', 'decoy, pg_catalog';
	$admin->must(inspect('refusal') =~ s/.*?: run //r);
	$admin->must('REVOKE EXECUTE ON FUNCTION lease_renew(integer) FROM PUBLIC');
	return is(inspect('refusal'), '', 'the GRANT works despite the overload, which needs no privilege');
}

# Returns what a copy of the generator says about a statement.
sub generator_error
{
	my ($sql) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	make_path(map { "$dir/$_" } qw(cpp/src go/lease java/src/main/java/pg_lease leasectl/db node/lib python/pg_lease/_db));
	system_or_bail('cp', "$clients/generate-statements.pl", $dir);
	append_to_file("$dir/statements.sql", "-- part: sum\n1 + 2\n");
	append_to_file("$dir/leasectl/statements.sql", "-- name: sample()\nSELECT $sql\n");
	return (run_command([ $^X, "$dir/generate-statements.pl" ]))[1];
}

like(generator_error($_), qr/^sample: two operators need parentheses/, "the generator refuses $_")
  for '1 + 2 * 3', '<sum> * 3', 'abs(1 + 2 * 3)', '1 + abs(2) * 3', '1 + COALESCE(2, 3) * 3', 'ARRAY[1 + 2 * 3]', q{'a' = CURRENT_USER || 'b'},
  '1 + CASE WHEN true THEN 2 END * 3', 'CASE WHEN 1 = 2 - 1 THEN 0 END', '1 + 2 = ANY (ARRAY[3])';
is(generator_error($_), '', "the generator accepts $_")
  for '1 + (2 * 3)', '(<sum>) * 3', '1 + 2, 2 * 3', '1 = 2 OR 2 = 3', '1 + abs(2 * -3)', q{'1 + 2 * 3 (' || 'a'}, '1 + CASE WHEN 1 = 2 THEN 2 * 3 END';

connect_to_new('extension');
like(inspect('problem'), qr/^lease is not installed in this database: run CREATE/, 'a database without lease has a problem');
$admin->must(q{CREATE EXTENSION lease VERSION '1.2'});
like(inspect('problem'), qr/^the database needs lease 1\.3 or later: run ALTER/, 'so does version 1.2');
$admin->must(q{ALTER EXTENSION lease UPDATE TO '1.3'});
is(inspect('problem, run_refusal, may_batch, may_poll_one, may_poll_all'), '||t|f|f', 'version 1.3 lacks only the polls');
is(without('lease_run_finish', 'run_refusal'), refusal_for('lease_run_finish'), 'and its privileges are checked');
$admin->must("ALTER EXTENSION lease UPDATE; $create_decoys");
is(inspect('problem, schema, may_release_async'), "|$schema|f", 'the extension is found');
subtest 'the privileges of the extension' => \&check_privileges;

connect_to_new('hosted');
$node->safe_psql('hosted', "SET search_path = $schema;\n" . slurp_file("$FindBin::Bin/../../../sql/lease-hosted-plain.sql"));
$admin->must($create_decoys);
is(inspect('problem, schema, may_release_async'), "|$schema|t", 'the hosted script is found');

cmp_ok(scalar(grep { /^[A-Z]/ } keys %statements), '>', 30, "the libraries' statements are read");
cmp_ok(scalar(grep { /^[a-z]/ } keys %statements), '>', 30, 'so are those of leasectl');
for my $name (sort keys %statements)
{
	my $sql = $statements{$name};
	ok(parsed($sql, 'decoy, pg_catalog') eq parsed(as_written($sql), 'public'), "behind decoys, $name means what its source says");
}
for my $sql ('SELECT 1 = 1', 'SELECT NULLIF(1, 1)', 'SELECT clock_timestamp()', 'SELECT NULL::text', 'SELECT FROM pg_proc')
{
	ok(parsed($sql, 'decoy, pg_catalog') ne parsed($sql, 'public'), "a decoy would catch $sql");
}
subtest 'the privileges of the hosted script' => \&check_privileges;

$admin->end;
done_testing();
