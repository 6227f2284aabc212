# The scripts leave alone the user's routines and tables that share a name with one of their objects.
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

need_sources('1.1', '1.5');
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('user_objects');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, $name =~ /^move/ ? () : ('-U', 'tenant')) }

# Adds a public wrapper, a private overload of every routine, and two objects of another kind than the script's.
my $overloads = $owner->must(q{SELECT format('CREATE FUNCTION %1$I(integer) RETURNS int SECURITY DEFINER RETURN 1;
	REVOKE ALL ON FUNCTION %1$I(integer) FROM PUBLIC;', proname) FROM pg_proc WHERE pronamespace = 'public'::regnamespace});
my $add_objects = $overloads . q{CREATE TABLE lease_token (); CREATE FUNCTION leases(integer) RETURNS int RETURN 1;
	CREATE FUNCTION lease_try(text, text, text) RETURNS boolean LANGUAGE sql AS 'SELECT lease_try($1, $2, $3::interval)'};
my $objects = q{SELECT oid::regprocedure::text, proacl, proconfig FROM pg_proc
	WHERE pronamespace = 'public'::regnamespace AND oidvectortypes(proargtypes) IN ('integer', 'text, text, text')
	UNION ALL SELECT relname, relacl, NULL FROM pg_class WHERE relname = 'lease_token' ORDER BY 1};
$owner->must($add_objects);
my $before = $owner->must($objects);

for my $call (q{admit('app')}, 'lock_down()')
{
	is($owner->query("CALL lease_internal.$call"), '', "$call succeeds");
	is($owner->must($objects), $before, "$call keeps the privileges on the user's objects");
}
is($app->send($_)->answer->{message}, '', "a private overload does not block $_")
  for q{CALL lease_acquire('job', 'a', '1 h')}, q{SELECT lease_try_all('{job}', 'a', '1 h')},
  q{SELECT lease_renew_each('{job}', '{a}', '{1 h}', '{NULL}')};
command_ok([ 'leasectl', 'run', '-d', $node->connstr('postgres') . ' user=app', '--once-per', '1h', 'hourly', '--', 'true' ], 'leasectl runs a job');
$owner->must('REVOKE ALL ON FUNCTION lease_try(text, text, interval) FROM app');
is($app->query(q{SELECT lease_try_all('{job}', 'a', '1 h')}), '42501', 'a public overload does not replace a revoked privilege');

for my $name (qw(lease-hosted move-to-extension move-to-hosted remove-hosted lease-hosted))
{
	is(script($name), '', "$name succeeds");
	is($owner->must($objects), $before, "$name keeps the user's objects");
}

for my $case ([ '1.1', 'remove-hosted' ], [ '1.5', 'remove-hosted' ], [ '1.5', 'lease-hosted' ])
{
	my ($version, $name) = @$case;
	$owner->must('DROP SCHEMA IF EXISTS public, lease_internal CASCADE; CREATE SCHEMA public');
	is(script("../build/$version/sql/lease-hosted"), '', "version $version is installed");
	$owner->must($add_objects);
	is(script($name), '', "$name succeeds on version $version");
	is($owner->must($objects), $before, "$name keeps the user's objects next to version $version");
	is($owner->must(q{SELECT to_regprocedure('lease_try(text, text, interval)') IS NULL}), $name eq 'remove-hosted' ? 't' : 'f',
		"only the removal drops the script's routine");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
