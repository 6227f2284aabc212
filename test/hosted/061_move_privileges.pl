# A superuser runs the move scripts. They run no code of a table's owner, and give no role a way to run code later.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::with_both_forms('move_privileges');
$node->safe_psql('postgres', 'CREATE ROLE guest LOGIN');

# CREATE TRIGGER would run the trap, both for the domain in the condition and for the partition key.
my $guests_objects = <<'SQL';
CREATE FUNCTION trap() RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'trap ran'; RETURN 0; END $$;
CREATE DOMAIN checked AS int CHECK (VALUE > trap());
CREATE TABLE work (n int) PARTITION BY LIST ((n + trap()));
CREATE TABLE part PARTITION OF work FOR VALUES IN (1);
CREATE TRIGGER fenced BEFORE INSERT ON work FOR EACH ROW WHEN ('{1}'::checked[] IS NOT NULL) EXECUTE FUNCTION lease_fenced('job');
GRANT ALL ON FUNCTION lease_fenced TO pg_monitor;
SQL
my $function = <<'SQL';
SELECT pg_get_functiondef(oid), proowner, obj_description(oid, 'pg_proc'),
       ARRAY(SELECT pg_describe_object(refclassid, refobjid, 0) FROM pg_depend WHERE objid = p.oid ORDER BY 1)
  FROM pg_proc AS p WHERE proname ~ '^lease_fenced'
SQL
my %installed_function = map { $_ => $node->safe_psql($_, $function) } qw(extension hosted);

for my $condition ('lease_internal.max_ttl() IS NULL', 'is_unlimited()', q{lease_token('job', 'a') IS NULL})
{
	$node->safe_psql('hosted', "CREATE TABLE guarded (); CREATE FUNCTION is_unlimited() RETURNS bool RETURN lease_internal.max_ttl() IS NULL;
		CREATE TRIGGER fenced BEFORE INSERT ON guarded FOR EACH ROW WHEN ($condition) EXECUTE FUNCTION lease_fenced('job')");
	like(Lease::Hosted::script($node, 'hosted', 'move-to-extension'), qr/trigger fenced on table public.guarded depends on.*status 3$/s,
		"refuses to drop a fence trigger with the condition $condition");
	$node->safe_psql('hosted', 'DROP TRIGGER fenced ON guarded; DROP TABLE guarded; DROP FUNCTION is_unlimited');
}

$node->safe_psql('extension', 'CREATE ROLE team ROLE tenant; GRANT CREATE ON DATABASE extension TO team, guest');
for my $role (qw(team tenant guest))
{
	$node->safe_psql('extension', "SET ROLE $role;" . <<'SQL');
CREATE SCHEMA lease_internal;
CREATE FUNCTION lease_internal.public_routines(regnamespace) RETURNS oid
LANGUAGE plpgsql AS $$ BEGIN RESET ROLE; RAISE 'trap ran as %', current_user; END $$;
CREATE FUNCTION lease_internal.public_relations(regnamespace) RETURNS oid RETURN 0;
SQL
	like(Lease::Hosted::script($node, 'extension', 'move-to-hosted'), qr/schema "lease_internal" already exists\nstatus 3$/,
		"refuses a schema lease_internal that $role has created");
	like(Lease::Hosted::script($node, 'extension', 'remove-hosted'), qr/ERROR: +the database has the extension.*status 3$/s,
		'the removal refuses it too');
	$node->safe_psql('postgres', "ALTER DATABASE extension SET role = $role");
	like(Lease::Hosted::script($node, 'extension', 'remove-hosted'), qr/ERROR: +the database has the extension.*status 3$/s,
		'even if a setting of the database starts the session as that role');
	$node->safe_psql('postgres', 'ALTER DATABASE extension RESET role');
	like(Lease::Hosted::script($node, 'extension', 'move-to-extension'), qr/ERROR: +the database already has the extension.*status 3$/s,
		'so does a move to the extension');
	is($node->safe_psql('extension', $function), $installed_function{extension}, 'leaves the extension in place');
	$node->safe_psql('extension', 'DROP SCHEMA lease_internal CASCADE');
}

for my $move ([qw(extension hosted)], [qw(hosted extension)])
{
	my ($from, $to) = @$move;
	my $admin = Lease::Session->connect($node, database => $from);
	$admin->must('CREATE SCHEMA AUTHORIZATION guest; GRANT ALL ON dist_lock_note TO guest; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO tenant;
		REVOKE ALL ON FUNCTION lease_fenced FROM PUBLIC; GRANT ALL ON FUNCTION lease_fenced TO guest WITH GRANT OPTION;
		ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO guest');
	my $guest = Lease::Session->connect($node, database => $from, user => 'guest');
	$guest->must($guests_objects);
	$guest->must('ALTER TRIGGER fenced ON work DEPENDS ON EXTENSION lease') if $from eq 'extension';
	my $token = $guest->must(q{CALL lease_acquire('job', 'a', '1 h')});
	my $fenced_write = "INSERT INTO work SELECT 1 FROM lease_fence('job', $token) RETURNING n";
	$guest->must($fenced_write);
	my $triggers = $guest->must('TABLE pg_trigger');

	is(Lease::Hosted::script($node, $from, "move-to-$to"), '', "to $to: runs no code of the table's owner");
	is($guest->must('TABLE pg_trigger'), $triggers, "to $to: leaves the triggers as they were");
	is($guest->query('INSERT INTO work VALUES (1)'), 'LEASE', "to $to: an open session still needs a fence");
	is($guest->query($fenced_write), 1, "to $to: it writes with one");
	is($node->safe_psql($from, $function), $installed_function{$to}, "to $to: the trigger function is as in a new installation");
	my ($dump) = run_command([ 'pg_dump', '--schema-only', $node->connstr($from) ]);
	like($dump, qr/lease_fenced\(\) $_;/, "to $to: a dump has its privileges ($_)") for 'FROM PUBLIC', 'TO guest WITH GRANT OPTION', 'TO pg_monitor';

	is($admin->must(q{SELECT relname, grantee::regrole, privilege_type FROM pg_class, aclexplode(relacl)
		WHERE relnamespace = 'public'::regnamespace AND grantee <> relowner AND privilege_type IN ('REFERENCES', 'TRIGGER')}),
		'', "to $to: only the new owner has REFERENCES or TRIGGER");
	is($admin->must(q{SELECT has_table_privilege('tenant', 'dist_lock', 'UPDATE'), has_table_privilege('guest', 'dist_lock_note', 'UPDATE')}),
		't|t', "to $to: keeps other privileges");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
