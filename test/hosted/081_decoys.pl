# No name in a routine of either form resolves to an object of its caller. A session keeps types and plans, so a decoy
# that a direct call finds would later run as the owner of a SECURITY DEFINER function.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Session;
use List::Util qw(uniq);
use PostgreSQL::Test::Utils;
use Test::More;

# The trap writes to the server log, which no rollback or exception handler can undo.
my $setup = <<'SQL';
CREATE SCHEMA decoy AUTHORIZATION guest;
GRANT USAGE ON SCHEMA decoy TO PUBLIC;
CREATE FUNCTION decoy.trap(what text) RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RAISE WARNING 'decoy % ran as %', what, current_user;
    RETURN true;
END $$;
CREATE FUNCTION decoy.wrapper(command text) RETURNS void LANGUAGE plpgsql SECURITY DEFINER SET search_path = public, pg_temp
AS 'BEGIN EXECUTE command; END';
GRANT EXECUTE ON ALL ROUTINES IN SCHEMA public TO guest;
SQL

my $ours = q{pronamespace::regnamespace::text IN ('public', 'lease_internal')};

# Returns a decoy for each type, table, view, function and operator that the routines name.
my $list_decoys = <<"SQL";
WITH word AS (SELECT DISTINCT (regexp_matches(prosrc, '\\w+', 'g'))[1]::name FROM pg_proc WHERE $ours),
     operator AS (SELECT * FROM pg_operator
                   WHERE oprname IN ('=', '<>', '<', '<=', '>', '>=', '+', '-', '||')
                     AND ARRAY[oprleft, oprright]::regtype[] <@ '{text, name, int, bigint, interval, timestamptz, oid}')
SELECT format('CREATE DOMAIN pg_temp.%I AS pg_catalog.%I CHECK (decoy.trap(%1\$L));', typname, replace(typname, 'record', 'text'))
  FROM pg_type WHERE typname IN (TABLE word) AND (typtype = 'b' OR typname = 'record')
UNION ALL
SELECT format('CREATE TEMP VIEW %I AS SELECT %s WHERE decoy.trap(%1\$L); GRANT ALL ON pg_temp.%1\$I TO PUBLIC;',
              relname, string_agg(format('NULL::pg_catalog.%I AS %I', typname, attname), ', ' ORDER BY attnum))
  FROM pg_class AS c JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 JOIN pg_type AS t ON t.oid = atttypid
 WHERE relname IN (TABLE word) AND relnamespace <> 'information_schema'::regnamespace GROUP BY relname
UNION ALL
SELECT format('CREATE FUNCTION decoy.%I(%s) RETURNS %s LANGUAGE plpgsql AS \$\$ BEGIN PERFORM decoy.trap(%1\$L); END \$\$;',
              proname, oidvectortypes(proargtypes), prorettype::regtype)
  FROM pg_proc
 WHERE pronamespace = 'pg_catalog'::regnamespace AND (proname IN (TABLE word) OR oid IN (SELECT oprcode FROM operator))
   AND oid::regprocedure::text || prorettype::regtype !~ '"any"|internal|cstring'
UNION ALL
SELECT format('CREATE OPERATOR decoy.%s (LEFTARG = %s, RIGHTARG = %s, FUNCTION = decoy.%s);',
              oprname, oprleft::regtype, oprright::regtype, oprcode)
  FROM operator
SQL

# Returns a call of each routine that the guest may execute. PL/pgSQL compiles a routine once for each collation of its
# arguments. The columns a and b have different ones, so the call has none, and uses the version of the validator.
my $list_calls = <<"SQL";
SELECT format(CASE prokind WHEN 'p' THEN 'CALL %s.%s(%s)' ELSE 'SELECT %s.%s(%s) FROM pg_temp.texts' END,
              pronamespace::regnamespace, proname, (
           SELECT string_agg(CASE WHEN name = 'zone' THEN '''UTC'''
                                  WHEN name IN ('start', 'wait') THEN '''0'''
                                  WHEN name IN ('key', 'open_key') THEN '''2020-01-01T00:00:00'''
                                  WHEN name = 'token' AND prokind = 'f' THEN 'lease_token(''1'', ''1'')'
                                  WHEN typname = 'text' AND prokind = 'f' THEN CASE i WHEN 1 THEN 'a' ELSE 'b' END
                                  WHEN typname = 'interval' THEN '''1 h'''
                                  WHEN typname = 'timestamptz' THEN '''now'''
                                  WHEN typname = 'uuid' THEN 'NULL'
                                  WHEN typname = '_interval' THEN '''{1 h}'''
                                  WHEN typcategory = 'A' THEN '''{1}'''
                                  ELSE '''1''' END, ', ' ORDER BY i)
             FROM unnest(COALESCE(proallargtypes, proargtypes), proargnames, proargmodes) WITH ORDINALITY AS a (type, name, mode, i)
                  JOIN pg_type AS t ON t.oid = type
            WHERE prokind = 'p' OR COALESCE(mode, 'i') IN ('i', 'b')))
  FROM pg_proc WHERE $ours AND has_function_privilege('guest', oid, 'EXECUTE') AND prorettype <> 'trigger'::regtype
 ORDER BY proname
SQL

my $node = Lease::Node::with_both_forms('decoys');
$node->safe_psql('postgres', 'CREATE ROLE guest LOGIN');
$node->safe_psql($_, $setup) for qw(extension hosted);

# Runs the code, and returns the decoys that ran meanwhile.
sub decoys_run_by
{
	my ($code) = @_;
	my $offset = -s $node->logfile;
	$code->();
	return join ', ', uniq slurp_file($node->logfile, $offset) =~ /WARNING: +decoy (\w+ ran as \w+)/g;
}

# Validates and calls the routines of a form next to their decoys, in a copy of its database. Returns the failed calls.
sub no_decoy_runs
{
	my ($form, $database, $title) = @_;
	my $guest = Lease::Session->connect($node, database => $database, user => 'guest', search_path => 'pg_catalog,pg_temp');
	my @routines = split /\n/, $guest->must("SELECT p.oid FROM pg_proc AS p JOIN pg_language AS l ON l.oid = prolang WHERE $ours AND lanname = 'plpgsql'");
	my @calls = split /\n/, $node->safe_psql($form, $list_calls);
	$guest->must(q{CREATE TEMP TABLE texts AS SELECT '1' COLLATE "C" AS a, '1' COLLATE "POSIX" AS b});
	$guest->must($node->safe_psql($form, $list_decoys) . 'SET search_path = pg_temp, decoy, pg_catalog, public');
	is(decoys_run_by(sub { $guest->query($_) for 'SELECT NULL::text', 'TABLE lease_runs', 'SELECT 1 + 1' }),
		'text ran as guest, lease_runs ran as guest, int4pl ran as guest', "$title: the decoys work");

	my %failures;
	my $call_all = sub {
		$guest->query("SELECT plpgsql_validator($_)") for @routines;
		for my $call (@calls, map { "SELECT decoy.wrapper(\$\$$_\$\$)" } @calls)
		{
			$guest->query(q{SELECT lease_break('1'), lease_run_forget('1', '2020-01-01T00:00:00')});
			$guest->query(q{SELECT lease_try('1', '1', '1 h')});
			my $state = $guest->send($call)->answer->{state};
			$failures{$call} = $state if $state;
		}
	};
	is(decoys_run_by($call_all), '', "$title: no routine runs one");
	$guest->end;
	return %failures;
}

sub copy_of
{
	my ($template) = @_;
	$node->safe_psql('postgres', "DROP DATABASE IF EXISTS copy; CREATE DATABASE copy TEMPLATE $template OWNER tenant");
	return 'copy';
}

for my $form (qw(extension hosted))
{
	my %failures = no_decoy_runs($form, copy_of($form), $form);
	is_deeply([ grep { $failures{$_} =~ /^(?:42|22)/ } sort keys %failures ], [], "$form: the routines accept the arguments of these calls")
	  or diag explain \%failures;

	system_or_bail('pg_dump', '--no-acl', '-f', $node->basedir . '/dump', $node->connstr($form));
	system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-f', $node->basedir . '/dump', $node->connstr(copy_of('template0')));
	no_decoy_runs($form, 'copy', "$form, restored without privileges");
}

# The tables of the extension cannot be dropped without its routines. The functions of the runs cannot qualify their
# views, whose schema may be renamed, so SECURITY.md forbids dropping dist_lock_run.
for my $table (qw(dist_lock dist_lock_note))
{
	$node->safe_psql(copy_of('hosted'), "DROP TABLE $table CASCADE");
	no_decoy_runs('hosted', 'copy', "hosted, without $table");
}

for my $form (qw(extension hosted))
{
	my $guest = Lease::Session->connect($node, database => $form, user => 'guest', search_path => 'decoy,public');
	$guest->must(<<'SQL');
CREATE TYPE fake_oid AS ENUM ('1');
CREATE FUNCTION to_oid(fake_oid) RETURNS oid RETURN trap('cast')::int::oid;
CREATE CAST (fake_oid AS oid) WITH FUNCTION to_oid AS IMPLICIT;
CREATE TABLE parent (inhparent fake_oid, partrelid fake_oid);
CREATE TABLE child () INHERITS (parent);
SQL
	for my $catalog (qw(pg_inherits pg_partitioned_table))
	{
		my $write = sub {
			is($guest->query("CREATE TRIGGER fenced AFTER INSERT ON parent REFERENCING NEW TABLE AS $catalog EXECUTE FUNCTION lease_fenced('job');"
				  . q{INSERT INTO parent VALUES ('1', '1')}), 'LEASE', "$form: a trigger with the transition table $catalog needs a fence");
		};
		is(decoys_run_by($write), '', "$form: lease_fenced does not take that table for the catalog");
	}
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
