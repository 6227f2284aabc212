# The script announces every reset of the privileges. Admitted roles keep their jobs, and no role gains a privilege.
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

need_sources('1.3');
delete $ENV{HOSTED};
my $node = Lease::Node::make('reset');
$node->safe_psql('postgres', join ';', map { "CREATE ROLE $_ LOGIN" } 'tenant', 'app', '"Team A"', 'guest', 'gone');
my ($database, $owner, $app);
my $databases = 0;
sub script { my ($name) = @_; return Lease::Hosted::script($node, $database, $name // 'lease-hosted', '-U', 'tenant') }

sub new_database
{
	$database = 'case' . ++$databases;
	$node->safe_psql('postgres', "CREATE DATABASE $database OWNER tenant");
	($owner, $app) = map { Lease::Session->connect($node, database => $database, user => $_) } qw(tenant app);
	return;
}

# Returns the dump of an installation that only the role app may use.
sub dump_of
{
	my ($name) = @_;
	new_database();
	script($name);
	$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down()});
	system_or_bail('pg_dump', '-Fc', '-f', $node->basedir . "/$database", $node->connstr($database));
	return $node->basedir . "/$database";
}

sub restore
{
	my ($preparation, @arguments) = @_;
	new_database();
	$owner->must($preparation);
	return system_or_bail('pg_restore', '-U', 'tenant', '-d', $node->connstr($database), @arguments);
}

# Returns what this role has been granted by name, with the grant options.
sub grants_of
{
	my ($role) = @_;
	return $owner->must(qq{SELECT o.object, a.privilege_type, a.is_grantable
		FROM lease_internal.objects('public') AS o, aclexplode(o.acl) AS a WHERE a.grantee = to_regrole(quote_ident('$role')) ORDER BY 1, 2});
}

my $old_dump = dump_of('../build/1.3/sql/lease-hosted');
my $dump = dump_of();
my $admitted = grants_of('app');
my @schemas = qw(-n public -n lease_internal);
my $warning = qr/WARNING: +the privileges on the lease objects were reset.*HINT: +Repeat .*lock_down/s;

restore('SELECT', '--no-acl', $dump);
$owner->must('REVOKE EXECUTE ON ALL ROUTINES IN SCHEMA public, lease_internal FROM PUBLIC');
like(script(), qr/WARNING: .* were reset\nDETAIL: .*All roles may now acquire leases/, 'the script announces that it undoes a REVOKE');
is(script(), '', 'the next run resets nothing');

restore('CREATE SCHEMA lease_internal', @schemas, $dump);
like(script(), $warning, 'the script announces the reset after a restore of single schemas');

restore('SELECT', '--no-acl', $dump);
$owner->must('DROP TABLE dist_lock CASCADE');
like(script(), $warning, 'the script resets the privileges if dist_lock was dropped too');
is($app->query(q{SELECT lease_break('job')}), '42501', 'so no other role may break leases');
is($app->query('SELECT lease_skip_recovery()'), '42501', 'or skip a recovery period');

my $plain = slurp_file("$Lease::Hosted::top/sql/lease-hosted-plain.sql");

# Returns the error and the warnings of a run that takes its snapshot while another run is about to commit.
sub run_behind_another
{
	my ($level) = @_;
	my $second = Lease::Session->connect($node, database => $database, user => 'tenant', default_transaction_isolation => $level);
	my $settings = q{SELECT current_setting('search_path'), current_setting('lock_timeout')};
	my $before = $second->must($settings);
	$owner->must("BEGIN ISOLATION LEVEL $level; $plain");
	$second->send("$plain; $settings")->asleep or die 'the second run does not wait';
	$owner->must('COMMIT');
	is($second->got, $before, "$level: the second run leaves the settings of its transaction as they were");
	return $second->answer->{message} . join '', @{ $second->answer->{notices} };
}

sub may_call_private_routines { return $owner->must(q{SELECT has_function_privilege('app', 'lease_internal.run_each(text[])', 'EXECUTE')}) }

for my $level ('repeatable read', 'serializable')
{
	new_database();
	is(run_behind_another($level), '', "$level: two first installations at the same time succeed in silence");
	is($app->query(q{SELECT lease_try('job', 'a', '1 h')}), 't', "$level: calls work afterwards");

	restore('SELECT', '--no-acl', $dump);
	is(run_behind_another($level), '', "$level: a run succeeds in silence while another resets the privileges");
	is(may_call_private_routines(), 'f', "$level: the privileges are reset afterwards");

	restore('CREATE SCHEMA lease_internal', @schemas, $dump);
	is(run_behind_another($level), '', "$level: a run behind another succeeds in silence after --schema too");

	restore("ALTER ROLE tenant SET default_transaction_isolation = '$level'", '--no-acl', $dump);
	like(script(), $warning, "$level: a single run announces the reset");
	is(may_call_private_routines(), 'f', "$level: it closes the private routines");
	$owner->must('ALTER ROLE tenant RESET ALL');
}

# Each of these roles has USAGE on lease_internal, which must not look like the grant of a concurrent run.
$owner->must(q{ALTER ROLE tenant SET default_transaction_isolation = 'serializable'});
for my $role (qw(pg_read_all_data pg_write_all_data tenant))
{
	$node->safe_psql('postgres', "GRANT $role TO pg_monitor");
	restore('SELECT', '--no-acl', $dump);
	like(script(), $warning, "pg_monitor inherits from $role: a run resets the privileges after --no-acl");
	is(may_call_private_routines(), 'f', "pg_monitor inherits from $role: it closes the private routines");
	restore('CREATE SCHEMA lease_internal', @schemas, $dump);
	like(script(), $warning, "pg_monitor inherits from $role: a run resets them after --schema");
	$node->safe_psql('postgres', "REVOKE $role FROM pg_monitor");
}
$owner->must('ALTER ROLE tenant RESET ALL');

restore('SELECT', '--no-acl', $dump);
my $late = Lease::Session->connect($node, database => $database, user => 'tenant');
$late->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT');
$owner->must('GRANT USAGE ON SCHEMA lease_internal TO PUBLIC');
$late->must("$plain; COMMIT");
is(may_call_private_routines(), 'f', 'a grant after the snapshot does not prevent the reset');

new_database();
system_or_bail('pg_restore', '--no-acl', '--no-owner', '-d', $node->connstr($database), $dump);
$node->safe_psql($database, 'ALTER FUNCTION lease_recovery_end OWNER TO app');
like(Lease::Hosted::script($node, $database, 'lease-hosted'), qr/ERROR: .*lease_recovery_end.*need one owner/s, 'a superuser runs no routine of another role');
$node->safe_psql($database, 'ALTER FUNCTION lease_recovery_end OWNER TO CURRENT_USER');
$node->safe_psql($database, join ';', map { "ALTER TABLE $_ OWNER TO app" } qw(dist_lock dist_lock_note dist_lock_run));
like(Lease::Hosted::script($node, $database, 'lease-hosted'), qr/$warning(?!.*status)/s, 'a superuser resets the privileges after giving away the tables');
is($app->query(q{SELECT lease_try_once('job', 'a', '1 h', 'key') > 0}), 't', 'calls work with these tables');
is(may_call_private_routines() . $app->query(q{SELECT lease_break('job')}), 'f42501', 'and the routines of the owner are closed');

$node->safe_psql('postgres', 'CREATE ROLE anon; CREATE ROLE visitors ROLE anon');
my $admit = q{CALL lease_internal.admit('app')};
for my $case ([ 'without privileges', $admit, '--no-acl', $dump ], [ 'of version 1.3', $admit, '--no-acl', $old_dump ],
	[ 'of single schemas', 'SELECT', @schemas, $dump ], [ 'and a rebuild', 'DROP VIEW lease_internal.lease_row CASCADE', @schemas, $dump ])
{
	my ($kind, $afterwards, @arguments) = @$case;
	restore($arguments[0] eq '-n' ? 'CREATE SCHEMA lease_internal' : 'SELECT', @arguments);
	$app->must(q{SELECT lease_try('job', 'a', '1 h')});
	$owner->must($afterwards);
	my $output = script();
	like($output, $warning, "restore $kind: the script announces the reset");
	like($output, qr/keep their access: app\./, "restore $kind: it names the admitted role");
	unlike($output, qr/only role/, "restore $kind: it does not claim that only the owner has access");
	is($app->query(q{SELECT lease_renew('job', 'a', '1 h'), lease_run_start('job', 'a', 'key')}), 't|1', "restore $kind: the job keeps its lease");
	is(grants_of('app'), $admitted, "restore $kind: its role has what admit() gives");
}

restore('ALTER DEFAULT PRIVILEGES GRANT ALL ON FUNCTIONS TO guest; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO guest', '--no-acl', $dump);
like(script(), qr/NOTICE: +only role "tenant"/, 'if no role was admitted, the script says that only the owner has access');
is(grants_of('guest'), '', 'default privileges do not count as an admission');

restore('SELECT', '--no-acl', $dump);
$owner->must("CALL lease_internal.admit('$_')") for 'app', 'Team A', 'anon', 'visitors', 'public';
$owner->must(q{GRANT ALL ON ALL ROUTINES IN SCHEMA public, lease_internal TO app WITH GRANT OPTION;
	GRANT ALL ON ALL TABLES IN SCHEMA public, lease_internal TO app WITH GRANT OPTION; GRANT CREATE ON SCHEMA lease_internal TO app;
	GRANT UPDATE (expiry) ON dist_lock TO anon; ALTER TABLE dist_lock ADD extra integer;
	GRANT SELECT (extra) ON dist_lock TO gone; ALTER TABLE dist_lock DROP extra;
	REVOKE SELECT ON leases FROM "Team A"});
$app->must('GRANT EXECUTE ON FUNCTION lease_break TO guest');
$node->safe_psql('postgres', 'DROP ROLE gone');
my $restricted = grants_of('Team A');
like(script(), qr/keep their access: (?:"Team A", app|app, "Team A")\./, 'the script names each role that stays admitted');
is(grants_of('app'), $admitted, 'an admitted role loses all further privileges and its grant options');
is(grants_of('guest'), '', 'what it had passed on is revoked');
is(grants_of('Team A'), $restricted, 'a privilege that was revoked from an admitted role does not return');
is($owner->must(q{SELECT count(*) FROM lease_internal.rights() WHERE grantee = 0 OR pg_has_role('anon', grantee, 'USAGE')}), 0,
	'a web API role keeps nothing, even through PUBLIC or a group');
is($owner->must(q{SELECT has_any_column_privilege('anon', 'dist_lock', 'UPDATE')}), 'f', 'it also loses its privileges on columns');

# The owner's REVOKE .. CASCADE reaches neither an inherited grant option, nor a column's grant by another role.
$node->safe_psql('postgres', 'CREATE ROLE team ROLE app');
for my $case ([ 'ALL ON FUNCTION lease_break TO app, team', 'EXECUTE ON FUNCTION lease_break' ], [ 'ALL ON dist_lock TO app', 'UPDATE (expiry) ON dist_lock' ])
{
	my ($options, $privilege) = @$case;
	restore('SELECT', '--no-acl', $dump);
	$owner->must("GRANT $options WITH GRANT OPTION");
	$app->must("GRANT $privilege TO guest");
	like(script(), qr/ERROR: +cannot reset .* role app has granted to guest.*status 3$/s, "the script refuses to leave $privilege to another role");
	$app->must("REVOKE $privilege FROM guest");
	like(script(), $warning, 'it succeeds after the grantor has revoked that');
}

# Nor does it reach the objects of another owner.
restore('SELECT', '--no-acl', $dump);
$node->safe_psql($database, 'ALTER FUNCTION lease_break OWNER TO postgres');
like(script(), qr/ERROR: .*lease_break.*need one owner.*status 3$/s, 'the script refuses to leave the routine of another owner open');
is($app->query(q{SELECT lease_break('job')}), '42501', 'so other roles still may not break leases');
$node->safe_psql($database, 'ALTER FUNCTION lease_break OWNER TO tenant; ALTER TABLE lease_internal.purged OWNER TO postgres;
	GRANT ALL ON lease_internal.purged TO tenant, anon');
like(script(), qr/ERROR: +cannot reset .* on lease_internal.purged that role postgres has granted.*status 3$/s,
	'it also refuses to leave an internal table open');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
