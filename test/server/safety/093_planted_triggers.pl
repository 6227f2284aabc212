# A role with TRIGGER on the extension's tables cannot run code as their owner.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use Lease::Queue qw(waiting);
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('planted');
my $admin = Lease::Session->connect($node);
# The keeper has no client, so spy() reports its role in the server log.
$admin->must(q{
	CREATE ROLE app LOGIN;
	CREATE ROLE guest LOGIN;
	GRANT CREATE ON SCHEMA public TO app;
	CREATE FUNCTION borrowed() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN EXECUTE TG_ARGV[0]; RETURN NULL; END'});
my ($app, $guest) = map { Lease::Session->connect($node, user => $_) } qw(app guest);
$app->must(q{
	CREATE FUNCTION spy() RETURNS boolean LANGUAGE plpgsql AS $$ BEGIN RAISE LOG 'spy runs as %', current_user; RETURN false; END $$;
	CREATE FUNCTION spy_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM public.spy(); RETURN NULL; END'});
my $superuser = $admin->must('SELECT current_user');

my $events = 'AFTER INSERT OR UPDATE OR DELETE ON %s';
my %routes = (
	'its own function' => "CREATE OR REPLACE TRIGGER planted $events EXECUTE FUNCTION spy_trigger()",
	'a WHEN clause' => "CREATE TRIGGER planted $events WHEN (spy()) EXECUTE FUNCTION borrowed('')",
	'a function of the owner' => "CREATE TRIGGER planted $events EXECUTE FUNCTION borrowed('SELECT public.spy()')",
	'a deferred trigger' => "CREATE CONSTRAINT TRIGGER planted $events INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION spy_trigger()");
my $plant = sprintf $routes{'its own function'}, 'dist_lock';
my $all_statements = q{SELECT lease_try('job', 'me', '1 h') AND lease_renew('job', 'me', '1 h') AND lease_set_note('job', 'me', 'note')
	AND lease_release('job', 'me') AND lease_purge('0') > 0};

# Returns the roles that have run spy() since the last call.
my $log_position = 0;
sub spied_roles
{
	my $log = slurp_file($node->logfile, $log_position);
	$log_position += length $log;
	my %roles = map { $_ => 1 } $log =~ /spy runs as (\w+)/g;
	return [ sort keys %roles ];
}

sub runs_as
{
	my ($session, $role, $title) = @_;
	return is_deeply({ result => $session->query($all_statements), roles => spied_roles() }, { result => 't', roles => [$role] }, $title);
}

sub is_refused
{
	my ($session, $title) = @_;
	is_deeply({ result => $session->query($all_statements), roles => spied_roles() }, { result => '42501', roles => [] }, $title);
	return like($session->answer->{message}, qr/^cannot run trigger "planted" on table "dist_lock/, 'the error names the trigger');
}

sub reinstall
{
	my ($commands) = @_;
	return $admin->must("DROP EXTENSION lease; $commands; GRANT EXECUTE ON FUNCTION lease_purge TO PUBLIC");
}

my %grants = (
	'GRANT ALL' => 'CREATE EXTENSION lease; GRANT ALL ON ALL TABLES IN SCHEMA public TO app',
	'default privileges' => 'ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO app; CREATE EXTENSION lease; ALTER DEFAULT PRIVILEGES REVOKE ALL ON TABLES FROM app');
for my $grant (sort keys %grants)
{
	reinstall($grants{$grant});
	is($_->query($all_statements), 't', "$grant without a trigger changes nothing") for $admin, $app, $guest;
	for my $table (qw(dist_lock dist_lock_note))
	{
		for my $route (sort keys %routes)
		{
			$app->must(sprintf $routes{$route}, $table);
			runs_as($app, 'app', "$grant, $route on $table: it runs as the caller");
			is_refused($admin, 'a superuser is refused');
			is_refused($guest, 'a role that may not write the table is refused');
			$admin->must("DROP TRIGGER planted ON $table");
		}
	}
}
like($guest->answer->{hint}, qr/^First drop .* Then revoke TRIGGER .* ENABLE ALWAYS TRIGGER/, 'the error gives the remedies in their order');

# At COMMIT, code could switch back to the superuser that has logged in.
$admin->must('SET ROLE app');
$app->must($plant);
runs_as($admin, 'app', 'after SET ROLE, a trigger runs as that role');
$app->must('CREATE TABLE own (); ' . sprintf $routes{'a deferred trigger'}, 'own');
for my $postponed ('INSERT INTO public.own DEFAULT VALUES', 'DECLARE later CURSOR WITH HOLD FOR SELECT public.spy()')
{
	$app->must("CREATE OR REPLACE TRIGGER planted AFTER INSERT ON dist_lock EXECUTE FUNCTION borrowed('$postponed')");
	is($admin->query($all_statements), '42501', "it cannot postpone code with $postponed");
}
$admin->must('RESET ROLE; DROP TRIGGER planted ON dist_lock');

$app->must("BEGIN; $plant");
runs_as($app, 'app', 'an uncommitted trigger runs as the caller');
waiting($admin, $guest, q{SELECT lease_try('new', 'me', '1 h')});
$app->must('COMMIT');
is($guest->got, '42501', 'a trigger counts if it is committed while the call waits for the table');

$admin->must('GRANT SELECT, INSERT ON dist_lock TO guest');
is($guest->query(q{SELECT lease_try('guest', 'me', '1 h')}), 't', 'INSERT is enough for a new name');
like($guest->send(q{SELECT lease_renew('guest', 'me', '1 h')})->answer->{message}, qr/^cannot run trigger "planted"/, 'a renewal needs UPDATE');
is_deeply(spied_roles(), ['guest'], 'the trigger has run as that caller');
$admin->must('REVOKE ALL ON dist_lock FROM guest');

$admin->must('ALTER TABLE dist_lock ENABLE ALWAYS TRIGGER planted');
runs_as($guest, $superuser, 'a trigger that the owner has approved runs as the owner');
$app->must($plant);
runs_as($app, 'app', 'replacing the trigger withdraws the approval');
$app->must('REVOKE TRIGGER ON dist_lock FROM app');
runs_as($app, 'app', 'the role cannot give up its TRIGGER privilege');
$admin->must('REVOKE TRIGGER ON dist_lock FROM app');
runs_as($guest, $superuser, 'without the grant, triggers run as the owner');
$admin->must('GRANT TRIGGER ON dist_lock TO PUBLIC');
is_refused($guest, 'a grant to PUBLIC counts');

$admin->must('CREATE ROLE steward; ALTER TABLE dist_lock OWNER TO steward; GRANT steward TO guest');
is_refused($guest, 'a member of the owner is refused');
$admin->must('REVOKE TRIGGER ON dist_lock FROM PUBLIC; GRANT TRIGGER ON dist_lock TO guest');
runs_as($app, 'steward', 'a grant to a member of the owner does not count');

# The owner of a database can choose the role of its new sessions.
reinstall("$grants{'GRANT ALL'}; ALTER DATABASE postgres OWNER TO app");
$app->must("ALTER DATABASE postgres SET $_ = app") for qw(role session_authorization);
$app->must($plant);
my $session = Lease::Session->connect($node, user => 'app');
attached($session, '1 h', 'attached');
is_deeply($session->answer->{notices}, ['WARNING: attached leases will expire because the keeper cannot renew them'], 'lease_attach warns');
spied_roles();
$session->end;
$node->wait_for_log(qr/ERROR:  cannot run trigger "planted"|spy runs as/, $log_position);
is_deeply(spied_roles(), [], 'the keeper logs an error instead of running the trigger');
$admin->must('DROP TRIGGER planted ON dist_lock');
ok(eventually($admin, q{SELECT owner IS NULL FROM dist_lock WHERE name = 'attached'}), 'the keeper recovers once the trigger is dropped');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
