# leasectl and lease.so show all three numbers of their version, and doctor recognizes a current library.
# server/upgrade/076_released.pl runs doctor against an old library.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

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
	skip '!!! pgbouncer IS MISSING', 3 if !grep { -x "$_/pgbouncer" } split /:/, $ENV{PATH};
	my $pooler = Lease::Pooler->start($node, transaction => 1, settings => 'server_lifetime = 0');
	my $report = doctor_accepts_library('a new session for each transaction', '-p', $pooler->port, '-d', 'transaction');
	like($report, qr/in effect: lease\.max_ttl = 1h/, 'doctor also sees the other settings through that pooler');
	$pooler->stop;
}
$session->must('CREATE ROLE app LOGIN; REVOKE SELECT ON pg_settings FROM PUBLIC');
doctor_accepts_library('pg_settings is revoked', '-U', 'app');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
