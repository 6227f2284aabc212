# The update file for pg_tle updates each release. Debian has no pg_tle, so these stand-ins for its functions store the
# scripts as the files of an ordinary extension.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(is_older need_sources releases_from);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = $Lease::Hosted::top;
my ($current) = slurp_file("$top/sql/hosted/version.txt") =~ /(\S+)/;
my @releases = grep { is_older($_, $current) } releases_from('1.1');
need_sources(@releases);

# 010_shared.pl, which may run at the same time, has files with the real name.
sub renamed { my ($script) = @_; return $script =~ s/'lease_hosted'/'lease_tle'/gr }
my $files = $ENV{LEASE_DEST} . (run_command([ $ENV{PG_CONFIG}, '--sharedir' ]))[0] . '/extension';
my $update = renamed((run_command([ "$top/sql/hosted/generate", '--tle-update' ]))[0]);

my $node = Lease::Node::make('tle');
$node->safe_psql('postgres', 'CREATE ROLE installer LOGIN; CREATE ROLE app LOGIN; CREATE DATABASE jobs OWNER installer');
my $admin = Lease::Session->connect($node, database => 'jobs');
my ($owner, $app) = map { Lease::Session->connect($node, database => 'jobs', user => $_) } qw(installer app);
$admin->must(<<"SQL");
CREATE SCHEMA pgtle;
CREATE FUNCTION pgtle.store(file text, content text) RETURNS int
BEGIN ATOMIC
    SELECT lo_from_bytea(1, convert_to(content, 'UTF8'));
    SELECT lo_export(1, '$files/' || file);
    SELECT lo_unlink(1);
END;
CREATE FUNCTION pgtle.set_default_version(name text, version text) RETURNS int
RETURN pgtle.store(name || '.control', format(E'default_version = %L\\nsuperuser = false\\n', version));
CREATE FUNCTION pgtle.install_extension(name text, version text, description text, ext text) RETURNS int
RETURN pgtle.store(format('%s--%s.sql', name, version), ext) + pgtle.set_default_version(name, version);
CREATE FUNCTION pgtle.install_update_path(name text, fromvers text, tovers text, ext text) RETURNS int
RETURN pgtle.store(format('%s--%s--%s.sql', name, fromvers, tovers), ext);
SQL
is($admin->query($update), '42704', 'the file refuses a database without the installation');

my $versions = q{SELECT extversion, lease_internal.script_version() FROM pg_extension WHERE extname = 'lease_tle'};
for my $release (@releases)
{
	system_or_bail('make', '-s', '-C', "$top/build/$release", 'hosted');
	$admin->must(renamed(slurp_file("$top/build/$release/build/lease-tle.sql")));
	$owner->must('CREATE EXTENSION lease_tle');
	my $token = $app->must(q{CALL lease_acquire('job', 'a', '1 h')});

	$admin->must($update);
	is($owner->query("ALTER EXTENSION lease_tle UPDATE; $versions"), "$current|$current", "$release is updated");
	is($app->query("SELECT lease_run_start('job', 'a', 'key'), lease_token('job', 'a')"), "1|$token", "the update from $release keeps the lease");
	is($owner->query("DROP EXTENSION lease_tle; CREATE EXTENSION lease_tle; $versions"), "$current|$current",
		"after the update from $release, a restore installs the new version");
	$owner->must('DROP EXTENSION lease_tle');
	unlink glob "$files/lease_tle*";
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
