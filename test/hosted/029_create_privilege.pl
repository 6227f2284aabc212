# Every run of the script revokes CREATE on lease_internal, where another role's overload would run as the installer.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(need_sources);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources('1.7');
delete $ENV{HOSTED};
my $top = $Lease::Hosted::top;
my $node = Lease::Node::make('create_privilege');
$node->safe_psql('postgres', 'CREATE ROLE tenant LOGIN; CREATE ROLE "Team A"; CREATE ROLE guest');

sub owner_of_new_database
{
	my ($database) = @_;
	$node->safe_psql('postgres', "CREATE DATABASE $database OWNER tenant");
	return Lease::Session->connect($node, database => $database, user => 'tenant');
}

# Lets "Team A" pass its privileges on, and checks what the owner's statement leaves of all grants.
sub revokes_ok
{
	my ($owner, $statement, $situation) = @_;
	$node->safe_psql($owner->must('SELECT current_database()'), 'SET ROLE "Team A"; GRANT ALL ON SCHEMA lease_internal TO guest');
	my $grants = q{FROM pg_namespace, aclexplode(nspacl) AS a WHERE nspname = 'lease_internal'};
	my $creators = "SELECT grantee::regrole $grants AND privilege_type = 'CREATE' ORDER BY 1";
	is($owner->must($creators), qq{-\ntenant\n"Team A"\nguest}, "before $situation, other roles have CREATE");
	my $usage = $owner->must("SELECT quote_literal(array_agg(a::text)) $grants AND privilege_type = 'USAGE'");

	$owner->must($statement);
	is($owner->must($creators), 'tenant', "$situation leaves CREATE only to the installer");
	return is($owner->must("SELECT array_agg(a::text) @> $usage $grants"), 't', "$situation keeps USAGE and its grant option");
}

my $script = slurp_file("$top/sql/lease-hosted-plain.sql");
my $dump = $node->basedir . '/dump';
for my $case ([ 'rerun', $script ], [ 'upgrade', slurp_file("$top/build/1.7/sql/lease-hosted-plain.sql") ])
{
	my ($run, $first_script) = @$case;
	owner_of_new_database("before_$run")->must($first_script);
	system_or_bail('pg_dump', '-Fc', '-f', $dump, $node->connstr("before_$run"));
	my $owner = owner_of_new_database($run);
	$owner->must("ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO $_") for 'PUBLIC', '"Team A" WITH GRANT OPTION';
	system_or_bail('pg_restore', '-U', 'tenant', '-d', $node->connstr($run), $dump);
	revokes_ok($owner, $script, "the $run of a restored installation");
}

$node->safe_psql('rerun', 'GRANT guest TO "Team A"; GRANT CREATE ON SCHEMA lease_internal TO "Team A" WITH GRANT OPTION;
	SET ROLE "Team A"; GRANT CREATE ON SCHEMA lease_internal TO guest WITH GRANT OPTION');
like(Lease::Hosted::script($node, 'rerun', 'lease-hosted', '-U', 'tenant'), qr/WARNING: +could not revoke CREATE/,
	"the script warns of a grant to the grantor's own group, which the installer cannot revoke");

# Debian has no pg_tle, so its scripts become the files of an ordinary extension.
sub output_of { my (@command) = @_; return (run_command(\@command))[0] }
my $extension = $ENV{LEASE_DEST} . output_of($ENV{PG_CONFIG}, '--sharedir') . '/extension/lease_wrapped';
append_to_file("$extension.control", "default_version = old\nsuperuser = false\n");
append_to_file("$extension--old.sql", output_of("$top/build/1.7/sql/hosted/generate", '--extension'));
append_to_file("$extension--old--new.sql", output_of("$top/sql/hosted/generate", '--extension'));
my $owner = owner_of_new_database('tle');
$owner->must('CREATE EXTENSION lease_wrapped');
for my $case ([ 'update', q{ALTER EXTENSION lease_wrapped UPDATE TO 'new'} ], [ 'rerun', $script ])
{
	my ($run, $statement) = @$case;
	$owner->must("GRANT ALL ON SCHEMA lease_internal TO $_") for 'PUBLIC', '"Team A" WITH GRANT OPTION';
	revokes_ok($owner, $statement, "the $run of the pg_tle form");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
