# leasectl and lease.so show all three numbers of their version, and doctor recognizes a current library and old SQL.
# server/upgrade/076_released.pl runs doctor against an old library.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Ctl;
use Lease::Hosted;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'it needs the extension, and installs the hosted script itself' if $ENV{HOSTED};
my $version = decode_json(slurp_file("$FindBin::Bin/../../META.json"))->{version};
my $node = Lease::Node::make('version', fsync => 'on', 'lease.max_ttl' => '1h');
is((Lease::Ctl::run($node, '--version'))[1], "leasectl $version\n", 'leasectl --version');

my $session = Lease::Session->connect($node);
$session->must(q{SET lease.version = '9.9.9'; SELECT lease_token('x', 'x')});
is($session->must('SHOW lease.version'), $version, 'the library replaces a placeholder for lease.version');
is($session->query("$_ lease.version = '9.9.9'"), '55P02', "$_ cannot change it") for 'SET', 'ALTER DATABASE postgres SET', 'ALTER SYSTEM SET';

sub doctor_accepts_library
{
	my ($setup, @options) = @_;
	my ($status, $report) = Lease::Ctl::run($node, 'doctor', @options);
	is($status, 0, "$setup: doctor succeeds") or diag($report);
	unlike($report, qr/^hint +library/m, "$setup: doctor has no hint about the library");
	return $report;
}

doctor_accepts_library('direct connection');
SKIP:
{
	skip 'pgbouncer is not installed', 3 if !grep { -x "$_/pgbouncer" } split /:/, $ENV{PATH};
	my $pooler = Lease::Pooler->start($node, transaction => 1, settings => 'server_lifetime = 0');
	my $report = doctor_accepts_library('a new session for each transaction', '-p', $pooler->port, '-d', 'transaction');
	like($report, qr/in effect: .*lease\.max_ttl = 1h/, 'doctor also sees the other settings through that pooler');
	$pooler->stop;
}
$session->must('CREATE ROLE app LOGIN; REVOKE SELECT ON pg_settings FROM PUBLIC');
doctor_accepts_library('pg_settings is revoked', '-U', 'app');

# Returns the exit status of doctor, and the remedy in its hint about the SQL.
sub sql_hint
{
	my ($database) = @_;
	my ($status, $report) = Lease::Ctl::run($node, 'doctor', '-d', $database);
	return [ $status, $report =~ /^hint +sql +.* lacks the security fixes of 1\.8.*; (.*)/m ];
}

$session->must("CREATE DATABASE $_") for qw(extension hosted);
$node->safe_psql('extension', q{CREATE EXTENSION lease VERSION '1.7'});
for my $case ([ '1.7', 0 ], [ '1.8', 1 ])
{
	my ($files, $status) = @$case;
	$node->safe_psql('extension', qq{
		SET allow_system_table_mods = on;
		DROP VIEW pg_available_extensions;
		CREATE VIEW pg_catalog.pg_available_extensions AS SELECT 'lease' AS name, '$files' AS default_version});
	is_deeply(sql_hint('extension'), [ $status, 'install 1.8 or later, and run ALTER EXTENSION lease UPDATE' ],
		"with the files of $files, an old extension gets the hint and status $status");
}
$node->safe_psql('extension', q{ALTER EXTENSION lease UPDATE TO '1.8'});
is_deeply(sql_hint('extension'), [0], 'the update ends the hint and the warning');

Lease::Hosted::install($node, 'hosted');
is_deeply(sql_hint('hosted'), [0], 'the current script gets no hint');
my $rerun = 'run the current lease-hosted-plain.sql';
for my $case (['1.10'], ['2.0'], [ '1.2', $rerun ], [ '1.7.1', $rerun ])
{
	my ($script, @remedy) = @$case;
	$node->safe_psql('hosted', "COMMENT ON SCHEMA lease_internal IS 'Version $script.'");
	is_deeply(sql_hint('hosted'), [ 0, @remedy ], "doctor succeeds for script $script, with a hint only before 1.8");
}

# Debian has no pg_tle, so another extension gets the name of such an installation.
$node->safe_psql('hosted', q{UPDATE pg_extension SET extname = 'lease_hosted'});
is_deeply(sql_hint('hosted'), [ 0, 'run the current lease-tle-update.sql, and then ALTER EXTENSION lease_hosted UPDATE' ], 'pg_tle has its own remedy');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
