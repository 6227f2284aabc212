# The script repairs changed search paths, and upgrades an older dump that was restored over a newer installation.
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

need_sources(qw(1.3 1.5 1.8 1.9));
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('repair');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
my $routines = q{pg_proc WHERE proowner = 'tenant'::regrole};
my $settings = "SELECT oid::regprocedure::text, proconfig FROM $routines ORDER BY 1";
my $intact = $owner->must($settings);
my $state = q{SELECT d::text, key, state, lease_internal.seed(), lease_internal.max_ttl(),
	(SELECT proacl FROM pg_proc WHERE proname = 'lease_try') FROM dist_lock d JOIN lease_runs USING (name)};

# Installs a released version with a lease, a run, a setting and privileges, and returns them.
sub install
{
	my ($version) = @_;
	is(script('remove-hosted') . script("../build/$version/sql/lease-hosted"), '', "version $version is installed");
	$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down(); CALL lease_internal.configure('max_ttl', '2 h')});
	$app->must(q{SELECT lease_try_once('job', 'a', '1 h', 'key')});
	return $owner->must($state);
}

sub alter_routines
{
	my ($condition, $action) = @_;
	return $owner->must($owner->must("SELECT format(\$\$ALTER ROUTINE %s $action;\$\$, oid::regprocedure) FROM $routines AND $condition"));
}

sub repairs_ok
{
	my ($expected, $situation) = @_;
	is(script('lease-hosted'), '', "the script runs after $situation");
	is($owner->must($settings), $intact, 'the routines have the settings of a new installation');
	is($owner->must($state), $expected, 'data and privileges are kept');
	return like($app->query(q{CALL lease_acquire('other', 'a', '1 h')}), qr/^\d{16}$/, 'the application acquires a lease');
}

my $flagged = q{(proconfig::text ~ 'search_path') IS NOT TRUE};
is($owner->must("SELECT proname FROM $routines AND prosecdef AND $flagged"), '', 'every SECURITY DEFINER function sets search_path');

my $before = install('1.5');
alter_routines($flagged, q{SET search_path = ''});
repairs_ok($before, 'empty search paths in version 1.5');
for my $case ([ $flagged, q{SET search_path = ''} ], [ 'true', q{SET search_path = ''} ], [ q{proname = 'lease_try'}, 'RESET search_path' ],
	[ q{proname = 'lease_acquire'}, 'SET search_path = lease_internal, pg_temp' ])
{
	alter_routines(@$case);
	repairs_ok($before, "$case->[1] where $case->[0]");
}
my $definition = q{SELECT xmin FROM pg_proc WHERE proname = 'lease_try'};
my $repaired = $owner->must($definition);
is(script('lease-hosted'), '', 'the script runs after a repair');
is($owner->must($definition), $repaired, 'it does not redefine intact routines');
alter_routines('true', q{SET search_path = ''});    # the next removal has to find them nevertheless

my @connection = ('-U', 'tenant', '-d', $node->connstr('postgres'));
my $dump = $node->basedir . '/dump';
for my $case ([ '1.3', '../build/1.5/sql/lease-hosted' ], [ '1.3', 'lease-hosted' ], [ '1.5', 'lease-hosted' ])
{
	my ($version, $newer) = @$case;
	$before = install($version);
	command_ok([ 'pg_dump', '-Fc', '-f', $dump, @connection ], "version $version is dumped");
	is(script($newer), '', "$newer upgrades it");
	$app->must(q{SELECT lease_try_once('after the dump', 'a', '1 h', 'key')});
	command_fails_like([ 'pg_restore', '--clean', @connection, $dump ], qr/cannot drop schema lease_internal/, 'the restore leaves newer objects');
	if ($version eq '1.3')
	{
		like(script('lease-hosted'), qr/dist_lock_guard already exists/, 'the script does not adopt them');
		$owner->must(slurp_file("$Lease::Hosted::top/examples/hosted/drop-leftovers.sql"));
	}
	repairs_ok($before, "the restore of version $version");
}

is(script('remove-hosted') . script('lease-hosted'), '', 'the current version is installed');
$app->must(q{SELECT lease_try_once('job', 'a', '1 h', 'key')});
$before = $owner->must($state);
command_ok([ 'pg_dump', '-Fc', '-f', $dump, @connection ], 'the new installation is dumped');
for my $version (qw(1.8 1.9))
{
	install($version);
	is(script('lease-hosted'), '', "version $version is upgraded");
	command_ok([ 'pg_restore', '--clean', @connection, $dump ], 'the dump of a new installation replaces it without an error');
	is($owner->must($state) =~ s/[^|]*$//r, $before =~ s/[^|]*$//r, 'the lease, the run, the seed and the setting are those of the dump');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
