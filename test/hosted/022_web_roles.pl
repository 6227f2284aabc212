# The roles of a web API get no rights, or the script names them and the commands that remove their rights.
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

need_sources('1.1');
my $node = Lease::Node::make('web');
$node->safe_psql('postgres', "CREATE ROLE $_ LOGIN") for qw(site app anon authenticated);
sub session { my ($database, $user) = @_; return Lease::Session->connect($node, database => $database, user => $user) }
sub install { my ($database) = @_; return Lease::Hosted::script($node, $database, 'lease-hosted', '-U', 'site') }

for my $database (qw(fresh old restored bare))
{
	$node->safe_psql('postgres', "CREATE DATABASE $database OWNER site");
	session($database, 'site')->must(join ';', map { "ALTER DEFAULT PRIVILEGES GRANT ALL ON $_ TO anon, authenticated" } qw(TABLES FUNCTIONS SCHEMAS));
}

sub only_app_has_rights
{
	my ($database) = @_;
	is($node->safe_psql($database, q{SELECT count(*) FROM unnest('{anon,authenticated}'::name[]) AS web WHERE
		EXISTS (SELECT FROM pg_proc WHERE proowner = 'site'::regrole AND has_function_privilege(web, oid, 'EXECUTE')) OR
		EXISTS (SELECT FROM pg_class WHERE relowner = 'site'::regrole AND has_table_privilege(web, oid, 'SELECT, INSERT, UPDATE, DELETE'))}),
		0, "$database: no web role has a right");
	is(session($database, 'anon')->query(q{SELECT lease_try('nightly', 'x', '36500 days')}), '42501', "$database: a visitor takes no lease");
	my $app = session($database, 'app');
	like($app->query(q{CALL lease_acquire('job', 'a', '1 h')}), qr/^\d{16}$/, "$database: an admitted role takes a lease");
	is($app->query(q{SELECT lease_run_start(name, owner, 'key') FROM leases}), 1, "$database: an admitted role sees leases and starts a run");
	is($app->query(q{SELECT lease_break('job')}), '42501', "$database: an admitted role breaks no lease");
	return;
}

my $admit = q{CALL lease_internal.admit('app')};
my $hole = qr/WARNING: .* anon, authenticated\n.*lease_internal\.lock_down\(\)\.\n$/s;
like(install('fresh'), qr/NOTICE:  only role "site".*lease_internal\.admit/s, 'a new installation tells how to admit an application');
session('fresh', 'site')->must($admit);
is(install('fresh'), '', 'a second run on a closed installation is silent');
only_app_has_rights('fresh');

Lease::Hosted::old_script($node, 'old', 'lease-hosted', '-U', 'site');
session('old', 'app')->must(q{SELECT lease_try('job', 'a', '1 h')});
like(install('old'), $hole, 'an upgrade names the web roles and the command');
is(session('old', 'site')->query('CALL lease_internal.lock_down()'), '55006', 'lock_down refuses to cost a holder its lease');

my $dump = $node->basedir . '/dump';
system_or_bail('pg_dump', '-Fc', '-f', $dump, $node->connstr('fresh'));
system_or_bail('pg_restore', '-U', 'site', '-d', $node->connstr('restored'), $dump);
like(install('restored'), $hole, 'a run after a restore names the roles that default privileges have served');
for my $database (qw(old restored))
{
	session($database, 'site')->must("$admit; CALL lease_internal.lock_down()");
	only_app_has_rights($database);
}

system_or_bail('pg_restore', '--no-acl', '-U', 'site', '-d', $node->connstr('bare'), $dump);
like(install('bare'), qr/only role "site"/, 'a run after a restore without privileges closes the installation');
session('bare', 'site')->must($admit);
only_app_has_rights('bare');

$node->safe_psql('fresh', q{ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO anon; CALL lease_internal.configure('max_ttl', '2 h')});
for my $form (qw(extension hosted))
{
	is(Lease::Hosted::script($node, 'fresh', "move-to-$form"), '', "a closed installation moves to $form");
	is($node->safe_psql('fresh', 'SELECT key, state FROM lease_runs'), 'key|running', "runs move to $form");
	is(session('fresh', 'app')->query(q{SELECT lease_try('long', 'a', '3 h')}), '22023', "max_ttl moves to $form");
	only_app_has_rights('fresh');
}
session('fresh', 'site')->must(q{CALL lease_internal.configure('max_ttl', '0')});
is(session('fresh', 'app')->query(q{SELECT lease_try('long', 'a', '3 h')}), 't', 'the owner can lift a max_ttl that has moved');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
