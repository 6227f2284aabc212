# The routines of both forms follow those rules of "SQL that runs as another role" in CONTRIBUTING.md that pg_proc can show.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Session;
use Test::More;

# The routines that PUBLIC may execute, although they have neither a SET search_path nor a bound body. 081_decoys.pl
# checks that these reasons hold.
my %shared_exceptions = (
	dist_lock_require => 'names no object',
	map { $_ => 'commits, which a SET clause forbids, so each transaction sets the path' } qw(lease_purge_all lease_purge_prefix));
my %exceptions = (
	extension => \%shared_exceptions,
	hosted => {
		%shared_exceptions,
		(map { $_ => 'names no object' } qw(lease_attach is_in_maintenance refusal_to_commit)),
		map { $_ => 'commits or tries to, which a SET clause forbids, so it qualifies each name' }
		  qw(lease_acquire lease_acquire_all lease_watch acquire may_commit owns_transaction) });

my $routines = <<'SQL';
CREATE TEMP VIEW routine AS
SELECT p.*, regexp_replace(prosrc, $$('[^']*')|--[^\n]*$$, '\1', 'g') AS code
  FROM pg_proc AS p JOIN pg_language AS l ON l.oid = prolang
 WHERE pronamespace::regnamespace::text IN ('public', 'lease_internal') AND lanname <> 'c'
SQL

# Each query returns the routines that break a rule, with the name at fault.
my %checks = (
	# The grammar itself binds the listed keywords to pg_catalog.
	'a type without a schema' => <<'SQL',
SELECT proname, type[1]
  FROM routine, regexp_matches(code, '\mDECLARE\M(.*?)\mBEGIN\M', 'gi') AS block,
       regexp_matches(block[1], '(?:^|;)\s*\w+\s+(?:CONSTANT\s+)?([\w."]+)', 'gi') AS type
 WHERE type[1] !~ '^(pg_catalog|lease_internal)\.'
   AND type[1] NOT IN ('bigint', 'boolean', 'integer', 'interval', 'numeric', 'timestamp')
SQL
	'a collation without a schema' => <<'SQL',
SELECT proname, name[1]
  FROM routine, regexp_matches(code, '\mDECLARE\M(.*?)\mBEGIN\M', 'gi') AS block,
       regexp_matches(block[1], '(?:^|;)[^;=]*\mCOLLATE\s+([\w."]+)', 'gi') AS name
 WHERE name[1] !~ '^pg_catalog\.'
SQL
	'an unqualified table in a trigger function' => <<'SQL',
SELECT proname, word[1] FROM routine, regexp_matches(regexp_replace(code, $$'[^']*'$$, '', 'g'), '[\w.]+', 'g') AS word
 WHERE prorettype = 'trigger'::regtype AND word[1] IN (SELECT relname FROM pg_class)
SQL
	'an unqualified view that DROP TABLE would remove' => <<'SQL',
SELECT proname, word[1] FROM routine, regexp_matches(code, '[\w.]+', 'g') AS word WHERE word[1] IN ('lease_row', 'note_row')
SQL
);
my $with_callers_path = <<'SQL';
SELECT proname FROM routine
 WHERE (prosecdef OR has_function_privilege('public', oid, 'EXECUTE')) AND prosqlbody IS NULL
   AND (proconfig && '{"search_path=pg_catalog, pg_temp", "search_path=lease_internal, pg_temp"}') IS NOT TRUE
 ORDER BY proname
SQL

my $careless = <<'SQL';
CREATE FUNCTION careless() RETURNS trigger LANGUAGE plpgsql AS $$
DECLARE
    fine CONSTANT bigint := 1; -- it's a comment
BEGIN
    DECLARE
        name text COLLATE "C";
    BEGIN
        PERFORM FROM pg_inherits, lease_row;
    END;
END $$
SQL

my $node = Lease::Node::with_both_forms('names');
for my $form (qw(extension hosted))
{
	my $session = Lease::Session->connect($node, database => $form);
	$session->must($routines);
	is($session->must($checks{$_}), '', "$form: no routine has $_") for sort keys %checks;
	is($session->must($with_callers_path), join("\n", sort keys %{ $exceptions{$form} }),
		"$form: only the listed routines run with their caller's search_path");

	$session->must($careless);
	like($session->must($checks{$_}), qr/^careless\|/m, "$form: the check finds $_") for sort keys %checks;
}

$node->stop;
done_testing();
