# Each version of the script keeps its leases, notes, runs and privileges through an upgrade, also with a dump
# or pg_upgrade before or after it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(hosted_versions need_sources releases_from);
use Lease::Upgrade qw(contents database_of differences pg_upgrade restored_copy);
use Test::More;

need_sources(releases_from('1.1'));
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('upgrade_copies');
$node->safe_psql('postgres', 'CREATE ROLE app');

sub upgraded
{
	my ($database) = @_;
	is(Lease::Hosted::script($node, $database, 'lease-hosted', '-U', 'tenant'), '', "$database: the script succeeds");
	return $database;
}

sub is_intact
{
	my ($database, $expected, $path) = @_;
	is_deeply(contents($node, $database), $expected, "$database: $path keeps data and privileges");
	is($node->safe_psql($database, q{SET ROLE app;
			SELECT lease_renew('held', 'me', '1 h'), lease_try('cooling', 'me', '1 h'), lease_try('expired', 'you', '1 h'),
			       lease_token('expired', 'you') > lease_token('held', 'me')}),
		't|f|t|t', "$database: after $path, tenures go on and tokens rise");
	return;
}

my %updated;
for my $version (hosted_versions())
{
	my $database = database_of($node, 'hosted', $version);
	my $released = contents($node, $database);
	$node->safe_psql('postgres', "CREATE DATABASE late_$database OWNER tenant TEMPLATE $database");
	restored_copy($node, $database, 'old_dump');
	is(differences($node, $released, upgraded($database)), '', "$database: the upgrade keeps data and privileges");
	$updated{$database} = contents($node, $database);

	is_intact(upgraded('old_dump'), $updated{$database}, "a dump of $version");
	is_intact(upgraded(restored_copy($node, $database, 'new_dump')), $updated{$database}, "a dump after the upgrade from $version");
	$node->safe_psql('postgres', 'DROP DATABASE old_dump; DROP DATABASE new_dump');
}

Lease::Node::unhurt($node);
$node = pg_upgrade($node);
for my $database (sort keys %updated)
{
	is_intact($database, $updated{$database}, 'pg_upgrade');
	is_intact(upgraded("late_$database"), $updated{$database}, 'an upgrade after pg_upgrade');
}
Lease::Node::unhurt($node);
$node->stop;
done_testing();
