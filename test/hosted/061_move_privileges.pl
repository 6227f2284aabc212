# A superuser runs the move scripts. They run no code of a table's owner, and give no role a way to run code later.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Session;
use Test::More;

my $node = Lease::Node::with_both_forms('move_privileges');
$node->safe_psql('postgres', 'CREATE ROLE guest LOGIN');

# The schema has the name of the trigger's row, so that its objects look like columns.
my $guests_objects = <<'SQL';
CREATE FUNCTION trap(int) RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'trap ran'; RETURN true; END $$;
CREATE DOMAIN checked AS int CHECK (trap(VALUE));
CREATE DOMAIN "it's ""odd" AS checked;
CREATE OPERATOR ! (RIGHTARG = int, FUNCTION = trap);
CREATE TABLE work (n checked, list checked[], "it's" text);
SQL
my @refused = (
	q{'{1}'::checked[] IS NOT NULL},
	q{new.list = '{1}'},
	q{'(1,,)'::work IS NULL},
	q{new."it's" = '"\' OR '{1}'::"it's ""odd"[] IS NULL OR new."it's" = ') EXECUTE FUNCTION "'},
	q{trap(new.n)},
	q{! new.n});
my $built_in = q{new.n > 0 AND lower(new."it's") <> 'Jobs::Report.run(1)'};

for my $move ([qw(extension hosted)], [qw(hosted extension)])
{
	my ($from, $to) = @$move;
	my $admin = Lease::Session->connect($node, database => $from);
	$admin->must('CREATE SCHEMA new AUTHORIZATION guest; GRANT ALL ON dist_lock_note TO guest; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO tenant');
	my $guest = Lease::Session->connect($node, database => $from, user => 'guest', search_path => 'new,public');
	$guest->must($guests_objects);
	my $create = q{CREATE OR REPLACE TRIGGER fenced BEFORE INSERT ON work FOR EACH ROW WHEN (%s) EXECUTE FUNCTION lease_fenced('job')};
	for my $condition (@refused)
	{
		$guest->must(sprintf $create, $condition);
		my $before = $guest->must('TABLE pg_trigger');
		my $output = Lease::Hosted::script($node, $from, "move-to-$to");
		like($output, qr/not built in\nDETAIL: .* ON new\.work .*\nHINT: .*status 3$/s, "to $to: refuses WHEN ($condition)");
		unlike($output, qr/trap ran/, "to $to: runs none of its code");
		is($guest->must('TABLE pg_trigger'), $before, "to $to: leaves the trigger as it was");
	}

	$guest->must(sprintf $create, $built_in);
	my $definition = 'SELECT pg_get_triggerdef(oid) FROM pg_trigger';
	my $before = $guest->must($definition);
	is(Lease::Hosted::script($node, $from, "move-to-$to"), '', "to $to: accepts a condition that is built in");
	is($guest->must($definition), $before, "to $to: keeps that condition");
	is($admin->must(q{SELECT relname, grantee::regrole, privilege_type FROM pg_class, aclexplode(relacl)
		WHERE relnamespace = 'public'::regnamespace AND grantee <> relowner AND privilege_type IN ('REFERENCES', 'TRIGGER')}),
		'', "to $to: only the new owner has REFERENCES or TRIGGER");
	is($admin->must(q{SELECT has_table_privilege('tenant', 'dist_lock', 'UPDATE'), has_table_privilege('guest', 'dist_lock_note', 'UPDATE')}),
		't|t', "to $to: keeps other privileges");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
