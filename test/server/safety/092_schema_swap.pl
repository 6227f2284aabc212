# The owner of a database cannot redirect the extension's statements to its own tables by renaming schemas.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('swap', autovacuum => 'off');
my $admin = Lease::Session->connect($node);
# The trigger makes renewals use a statement, too.
$admin->must(q{
	CREATE ROLE tenant LOGIN;
	ALTER DATABASE postgres OWNER TO tenant;
	GRANT EXECUTE ON FUNCTION lease_purge TO tenant;
	CREATE TRIGGER harmless BEFORE UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()});

# A sequence counts the decoys' triggers, because a failed call would roll back a row.
my ($caller, $renamer) = map { Lease::Session->connect($node, user => 'tenant', search_path => 'public,decoy') } 1 .. 2;
$caller->must(q{
	CREATE SCHEMA decoy;
	CREATE SCHEMA own;
	CREATE SEQUENCE own.fired;
	CREATE FUNCTION own.fire() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM nextval('own.fired'); RETURN NULL; END $$;
	SELECT lease_try('job', 'me', '1 h')});
$caller->must("
	CREATE TABLE decoy.$_ (LIKE public.$_ INCLUDING ALL);
	CREATE TRIGGER fire BEFORE INSERT OR UPDATE OR DELETE ON decoy.$_ EXECUTE FUNCTION own.fire()") for qw(dist_lock dist_lock_note);
my $swap = 'ALTER SCHEMA public RENAME TO spare; ALTER SCHEMA decoy RENAME TO public; ALTER SCHEMA spare RENAME TO decoy';

sub decoys_are_untouched
{
	my ($title) = @_;
	is($caller->must('SELECT is_called FROM own.fired'), 'f', "$title reaches no other table");
	return $caller->must('ALTER SEQUENCE own.fired RESTART');
}

# A rule lets the test stop a prepared statement just before the plan cache analyzes it again.
my $purge = q{lease_try('idle', 'me', '1 h') AND lease_release('idle', 'me') AND lease_purge('0') = 1};
$caller->must('CREATE TABLE own.purged (name text)');
for my $table (qw(dist_lock dist_lock_note))
{
	$admin->must("CREATE RULE log AS ON DELETE TO $table DO ALSO INSERT INTO own.purged VALUES (OLD.name)");
	is($caller->query("SELECT $purge"), 't', "a rule on $table may write another table");
	$renamer->must('BEGIN; LOCK own.purged');
	waiting($admin, $caller, "SELECT $purge");
	$renamer->must("$swap; COMMIT");
	is($caller->answer->{message}, 'schema of extension "lease" was renamed concurrently', 'a rename fails the running call');
	decoys_are_untouched("a prepared statement on $table");
	is($caller->query("SELECT $purge"), 't', 'the next call works in the renamed schema');
	$renamer->must($swap);
	$admin->must("DROP RULE log ON $table");
}

# A lock on the index of schema names stops a new session between writing a statement and resolving its table.
my %calls = (
	'a new name' => q{lease_try(gen_random_uuid()::text, 'me', '1 h')},
	'a renewal' => q{lease_renew('job', 'me', '1 h')},
	'a note' => q{lease_set_note('job', 'me', 'note')},
	'a purge' => $purge);
for my $title (sort keys %calls)
{
	$caller->must("CREATE OR REPLACE FUNCTION own.call() RETURNS boolean RETURN $calls{$title}");
	my $fresh = Lease::Session->connect($node, user => 'tenant', search_path => 'pg_catalog');
	$fresh->must('PREPARE call AS SELECT own.call()');
	$admin->must('BEGIN; REINDEX INDEX pg_namespace_nspname_index');
	waiting($caller, $fresh, 'EXECUTE call');
	$admin->must("SET LOCAL ROLE tenant; $swap; COMMIT");
	is($fresh->got, '42P01', "$title fails if the schema is renamed before its statement is parsed");
	decoys_are_untouched($title);
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
