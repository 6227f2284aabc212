# Leases stay safe after other tools have replaced the hash seed, revoked a system function, or changed the tables' owner.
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

need_sources('1.8', '1.9');
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('schema_tools', autovacuum => 'off');    # ANALYZE would invalidate plans
my $admin = Lease::Session->connect($node);
$admin->must('CREATE ROLE app LOGIN; CREATE ROLE "new owner" ROLE tenant');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
my $script = slurp_file("$Lease::Hosted::top/sql/lease-hosted-plain.sql");

sub install
{
	my ($version) = @_;
	my @output = map { Lease::Hosted::script($node, 'postgres', $_, '-U', 'tenant') } 'remove-hosted', "../build/$version/sql/lease-hosted";
	return is(join('', @output), '', "version $version is installed");
}

# A schema diff tool copies the definition from another installation, where only the number differs.
sub replace_seed
{
	my $seed = $owner->must('SELECT lease_internal.seed()');
	my $definition = $owner->must(q{SELECT pg_get_functiondef('lease_internal.seed'::regproc)});
	$definition =~ s/$seed/$seed + 1/e or die "no seed in $definition";
	return $owner->must($definition);
}

# Lets a lease expire during a fenced transaction of the holder. Returns true if the rival has to wait for its end.
sub fence_keeps_out
{
	my ($holder, $rival) = @_;
	my $try = q{SELECT lease_try('job', 'rival', '1 h')};
	my $token = $holder->must(q{CALL lease_acquire('job', 'holder', '1 h')});
	$holder->must("BEGIN; SELECT lease_fence('job', $token)");
	$admin->must(q{UPDATE dist_lock SET expiry = now() - interval '1 min'});
	my $during = $rival->must($try);
	$holder->must('COMMIT');
	$rival->must($try) eq 't' or die 'the expired lease is not available';
	$rival->must(q{SELECT lease_release('job', 'rival')});
	return $during eq 'f';
}

sub new_session { return Lease::Session->connect($node, user => 'app') }

sub fences_ok
{
	my ($situation) = @_;
	ok(fence_keeps_out($app, new_session()), "$situation: the fence of an open session keeps a new session out");
	return ok(fence_keeps_out(new_session(), $app), "$situation: the fence of a new session keeps an open session out");
}

fences_ok('new installation');
replace_seed();
fences_ok('new installation, replaced seed');
$owner->must('CREATE OR REPLACE FUNCTION lease_internal.seed() RETURNS bigint IMMUTABLE RETURN 1234');
$owner->must($script);
fences_ok('seed of an older version, script repeated');
replace_seed();
fences_ok('seed of an older version, script repeated, replaced seed');

for my $version (qw(1.8 1.9))
{
	install($version);
	fences_ok("version $version");
	replace_seed();
	ok(!fence_keeps_out($app, new_session()), "in version $version, the open session keeps the replaced seed");
	my $seed = $owner->must('SELECT lease_internal.seed()');
	$owner->must($script);
	is($owner->must('SELECT lease_internal.seed()'), $seed, 'the upgrade keeps the seed');
	fences_ok("upgraded from $version");
	replace_seed();
	fences_ok("upgraded from $version, replaced seed");
}

$admin->must('REVOKE EXECUTE ON FUNCTION pg_indexes_size FROM PUBLIC');
install('1.8');
my $token = $app->must(q{CALL lease_acquire('held', 'a', '1 h')});
my $renew = "SELECT lease_renew_each('{held}', '{a}', '{1 h}', '{$token}')";
$owner->must($script);
is($app->query($renew), '{t}', 'a holder renews after an upgrade without EXECUTE on pg_indexes_size');
like($app->query(q{CALL lease_acquire('other', 'a', '1 h')}), qr/^\d{16}$/, 'a waiting call works too');
$admin->must('GRANT EXECUTE ON FUNCTION pg_indexes_size TO PUBLIC');

install('1.8');
$token = $app->must(q{CALL lease_acquire('held', 'a', '1 h')});
$admin->must($admin->must(q{SELECT format('ALTER TABLE %I.%I OWNER TO "new owner";', schemaname, tablename) FROM pg_tables WHERE tableowner = 'tenant'}));
is($owner->query($script), '42710', 'an upgrade refuses tables that have another owner than the functions');
my $refusal = Lease::Hosted::script($node, 'postgres', 'lease-hosted', '-U', 'tenant');
like($refusal, qr/All objects of lease need one owner.*REASSIGN OWNED/s, 'it says why, and names the remedy');
unlike($refusal, qr/rename/i, 'it does not advise renaming them');
$admin->must('REASSIGN OWNED BY tenant TO "new owner"');
is($owner->send($script)->answer->{message}, '', 'that remedy allows the upgrade');
is($app->query(q{SELECT lease_token('held', 'a')}), $token, 'the holder has kept its lease');

$admin->must('DROP TABLE dist_lock CASCADE; CREATE TABLE dist_lock (); ALTER TABLE dist_lock OWNER TO app');
like($owner->send($script)->answer->{hint}, qr/^Rename it/, "another role's own table of that name gets no advice to reassign");

Lease::Node::unhurt($node);
$node->stop;
done_testing();
