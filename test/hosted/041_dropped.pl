# After a tool has dropped a part of an installation, the script either refuses and names a way out, or announces the
# loss and leaves an installation that works.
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

need_sources(qw(1.1 1.2 1.9.1));
delete $ENV{HOSTED};
my $node = Lease::Node::make('dropped');
$node->safe_psql('postgres', 'CREATE ROLE tenant LOGIN; CREATE ROLE app LOGIN; CREATE ROLE guest');
my ($database, $owner, $app, $token);
my $databases = 0;
my $own_schema = slurp_file("$Lease::Hosted::top/examples/setup/own-schema.sql");
sub script { my ($name, @options) = @_; return Lease::Hosted::script($node, $database, $name, '-U', 'tenant', @options) }
sub connect_as { my ($role) = @_; return Lease::Session->connect($node, database => $database, user => $role, search_path => 'lease') }
sub install { my ($name) = @_; return script($name // 'lease-hosted', '-qc', 'SET search_path = lease') }
sub announced { my ($output) = @_; return $output =~ /ERROR|status/ ? $output : join ', ', $output =~ /WARNING: +\w+ "?([\w.]+)/g }

# Makes a closed installation in the schema `lease` of a new database, with a setting, a fence trigger, a finished job,
# and a holder whose token is ahead of the clock. Then it drops these objects.
sub install_and_drop
{
	my ($version, $objects) = @_;
	$database = 'case' . ++$databases;
	$node->safe_psql('postgres', "CREATE DATABASE $database OWNER tenant");
	($owner, $app) = map { connect_as($_) } qw(tenant app);
	$owner->must($own_schema);
	my $output = install($version eq 'current' ? () : "../build/$version/sql/lease-hosted");
	die $output if $output;
	$owner->must(q{CREATE TABLE public.report (); INSERT INTO dist_lock (name, token) VALUES ('job', 4e18);
		CREATE TRIGGER fenced BEFORE INSERT ON public.report EXECUTE FUNCTION lease_fenced('job')});
	$token = $app->must(q{CALL lease_acquire('job', 'holder', '1 h')});
	if ($version ne '1.1')
	{
		$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down(); CALL lease_internal.configure('max_ttl', '2 h')});
		$app->must("SELECT lease_run_start('job', 'holder', 'key'), lease_run_finish('job', $token)");
	}
	return $owner->must("DROP $objects CASCADE");
}

sub calls_work
{
	my ($situation) = @_;
	my $calls = q{SELECT lease_try_once_per('other', 'a', '1 h', '1 h') > 0, lease_set_note('other', 'a', 'note'),
		lease_fence('other', lease_token('other', 'a')), lease_run_finish('other', lease_token('other', 'a')),
		lease_renew('other', 'a', '1 h'), lease_release_each('{other}', '{a}', '{0}')};
	is($app->send($calls)->answer->{message}, '', "$situation: the application's calls work");
	is($app->query(q{SELECT state FROM lease_runs WHERE name = 'other'}), 'succeeded', "$situation: its run is recorded");
	return is(install(), '', "$situation: the next run of the script is silent");
}

sub holder_stays
{
	my ($situation) = @_;
	return is($app->query("SELECT lease_try('job', 'rival', '1 h'), lease_fence('job', $token), lease_release('job', 'holder')"),
		'f||t', "$situation: the holder has kept its lease");
}

sub token_rises { my ($situation) = @_; return cmp_ok($app->query(q{CALL lease_acquire('job', 'b', '1 h')}), '>', $token, "$situation: tokens rise") }
sub is_due { return $app->query(q{SELECT lease_run_due('job', 'key')}) }
sub is_open { return $owner->must(q{SELECT has_function_privilege('guest', 'lease_try'::regproc, 'EXECUTE')}) }

my $public = 'dist_lock, dist_lock_note, dist_lock_run';
my $internal = join ', ', map { "lease_internal.$_" } qw(gate purged queue timeline);
for my $version (qw(current 1.2))
{
	install_and_drop($version, 'TABLE dist_lock');
	my $output = install();
	is(announced($output), 'dist_lock', "$version: the script announces the loss of dist_lock");
	like($output, qr/DETAIL: +All leases.*max_ttl/, "$version: it says what is lost");
	is(is_due() . is_open(), 'ff', "$version: the runs and privileges stay");
	token_rises("$version without dist_lock");
	calls_work("$version without dist_lock");

	install_and_drop($version, "TABLE $public, $internal");
	is(announced(install()), 'dist_lock, dist_lock_run', "$version: the script announces the loss of all tables");
	calls_work("$version without tables");

	install_and_drop($version, 'TABLE dist_lock_run');
	$output = install();
	is(announced($output), 'dist_lock_run', "$version: the script announces the loss of the runs");
	like($output, qr/DETAIL: .*due again/, "$version: it says what follows");
	holder_stays("$version without runs");
	calls_work("$version without runs");

	install_and_drop($version, 'TABLE lease_internal.timeline');
	is(announced(install()), 'lease_internal.timeline', "$version: the script announces the loss of the timelines");
	calls_work("$version without timelines");
}

install_and_drop('1.1', 'TABLE dist_lock');
is(announced(install()), 'dist_lock', 'version 1.1 had no runs to lose');
token_rises('1.1 without dist_lock');

install_and_drop('1.9.1', "TABLE $public");
is(announced(install()), 'dist_lock, dist_lock_run', 'the script announces the loss of the public tables');
token_rises('without the public tables');
calls_work('without the public tables');

install_and_drop('current', 'SCHEMA lease');
$owner->must($own_schema);
is(announced(install()), 'dist_lock, dist_lock_run, lease_fenced, privileges', 'with the schema, the triggers and privileges are lost too');
token_rises('without the schema');
calls_work('without the schema');

install_and_drop('current', 'FUNCTION lease_internal.gate_key');
is(install(), '', 'a private routine holds no data, so the script recreates it silently');
holder_stays('without a private routine');

install_and_drop('current', 'FUNCTION lease_renew');
like(install(), qr/WARNING: .* without their privileges: lease_renew\(\)\nHINT: .*admit/, 'the script announces that a public routine has lost its privileges');
$owner->must(q{CALL lease_internal.admit('app')});
calls_work('without a public routine');

install_and_drop('current', 'TABLE dist_lock_run');
is(announced(Lease::Hosted::script($node, $database, 'move-to-extension')), 'dist_lock_run', 'a move to the extension announces a loss too');

install_and_drop('current', 'VIEW lease_recovery');
$owner->must(q{CALL lease_internal.configure('recovery_grace', '1 h'); DROP TABLE lease_internal.timeline CASCADE});
like(install(), qr/DETAIL: .*a recovery period starts now/, 'with recovery_grace, the script announces a recovery period');
is($app->query(q{SELECT lease_try('other', 'a', '1 h'), remaining > '50 min' FROM lease_recovery}), 'f|t', 'that period has started');

for my $case ([ current => 'TABLE dist_lock_note' ], (map { [ current => "TABLE lease_internal.$_" ] } qw(gate purged queue)),
	[ current => 'FUNCTION lease_internal.seed' ], [ '1.1' => 'TABLE lease_internal.queue' ], [ '1.9.1' => 'TABLE lease_internal.gate' ])
{
	my ($version, $object) = @$case;
	my ($situation, $name) = ("$version without $object", $object =~ s/^\w+ //r);
	install_and_drop($version, $object);
	my ($remedy) = install() =~ /ERROR: +parts of the lease installation were dropped: "?\Q$name\E.*HINT: +Stop the jobs, run (.*?),.*status 3$/s;
	ok($remedy, "$situation: the script refuses, and names a way out") or next;
	$owner->must($remedy);
	like(install(), qr/\A\N*WARNING\N*\nDETAIL: \N*max_ttl\N*\nHINT\N*\n\z/, "$situation: after that, it announces the loss of the settings");
	is(is_due() . is_open(), 'ff', "$situation: the runs and privileges stay") if $version ne '1.1';
	is($owner->query('INSERT INTO public.report DEFAULT VALUES'), 'LEASE', "$situation: the fence trigger stays");
	holder_stays($situation);
	token_rises($situation);
	calls_work($situation);
}

# The manual answers this refusal with examples/hosted/reinstall.sql.
my $refusal = qr/ERROR: +lease already exists in schema lease.*HINT: +Schema "lease_internal" may have been dropped.*status 3$/s;
for my $version (qw(current 1.2))
{
	install_and_drop($version, 'SCHEMA lease_internal');
	like(install(), $refusal, "$version: the script says that lease_internal may have been dropped");
	like(script('lease-hosted'), $refusal, "$version: it makes no second installation in another schema");

	my @reinstall = ('../examples/hosted/reinstall', qw(-v schema=lease));
	like(script(@reinstall), qr/trigger fenced on table public.report depends on.*status 3$/s, "$version: the manual's steps drop no fence trigger");
	$owner->must('DROP TRIGGER fenced ON public.report');
	like(Lease::Hosted::script($node, $database, @reinstall), qr/as the owner.*status 3$/s, "$version: they refuse a superuser");
	like(script(@reinstall), qr/\AThe notes, settings and privileges are lost\N*admit\N*\n\z/, "$version: they succeed for the owner, and name the losses");
	like(script(@reinstall), qr/only if lease_internal was dropped.*status 3$/s, "$version: they refuse an intact installation");
	$owner->must(q{CALL lease_internal.admit('app')});
	is(is_due() . is_open(), 'ff', "$version: they keep the runs, and open nothing to other roles");
	holder_stays("$version, installed again");
	token_rises("$version, installed again");
	calls_work("$version, installed again");
}

install_and_drop('current', 'SCHEMA lease_internal');
$owner->must('DROP TABLE public.report; GRANT CREATE ON SCHEMA public TO app');
$app->must(q{CREATE FUNCTION public.format(text, text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'called as %', current_user; END $$});
like(script('../examples/hosted/reinstall', qw(-v schema=lease)), qr/\AThe notes\N*\n\z/, "the manual's steps call no function of another role");

$owner->must('DROP TABLE dist_lock_run CASCADE; DROP SCHEMA lease_internal CASCADE; GRANT CREATE ON SCHEMA lease TO app');
$app->must(q{CREATE VIEW dist_lock_run AS SELECT public.format('', ''::text); GRANT ALL ON dist_lock_run TO PUBLIC});
like(script('../examples/hosted/reinstall', qw(-v schema=lease)), qr/as the owner.*status 3$/s, "nor do they read another role's view");
$app->must('DROP VIEW dist_lock_run');
is(script('remove-hosted') . install(), '', 'without the runs, the manual removes the rest and installs again');
is(is_open(), 't', 'that opens the installation to all roles');
$owner->must('CALL lease_internal.lock_down()');
is(is_open(), 'f', 'so the manual closes it');

for my $version (qw(current 1.1))
{
	install_and_drop($version, 'SCHEMA lease_internal');
	$owner->must('DROP TABLE public.report; CREATE FUNCTION lease_try(integer) RETURNS integer RETURN 1');
	is(script('remove-hosted'), '', "$version: the removal works without lease_internal");
	is($owner->must(q{DROP FUNCTION lease_try(integer); DROP SCHEMA lease; SELECT to_regnamespace('lease_internal')}), '',
		"$version: it leaves only the user's function");
}

$node->safe_psql($database, q{CREATE SCHEMA planted; CREATE FUNCTION planted.lease_try() RETURNS integer
	SET search_path = lease_internal, pg_temp RETURN 1; ALTER FUNCTION planted.lease_try OWNER TO guest});
like(script('remove-hosted'), qr/status 3$/, "the removal does not take another role's function for an installation");
is(script('lease-hosted'), '', 'nor does the script');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
