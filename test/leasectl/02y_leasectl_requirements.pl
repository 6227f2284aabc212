# leasectl refuses a database that is too old, and starts no job for a role that could not renew, record or release it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('requirements');
my $look = Lease::Session->connect($node);
my $dir = $node->basedir;

# Returns status, output and messages in one text.
sub leasectl { my (@args) = @_; return join '|', Lease::Ctl::run($node, @args) }

my $too_old = 'the database needs lease 1.3 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql';
for my $version ('1.0', '1.2')
{
	$look->must(qq{CREATE DATABASE "$version"});
	$node->safe_psql($version, "CREATE EXTENSION lease VERSION '$version'");
	is(leasectl('-d', $version, split ' '), "69||leasectl: $too_old\n", "version $version: $_ names the update")
	  for 'run job echo ran', 'run job --wait forever echo ran', 'run job --once k echo ran', 'ls', 'runs', 'watch job', 'reopen job';
	like(leasectl('-d', $version, 'doctor'), qr/\A1\|.*^warning +extension +\Q$too_old\E\n\|\z/ms, "version $version: so does doctor");
	$node->safe_psql($version, q{ALTER EXTENSION lease UPDATE TO '1.3'});
	is(leasectl('-d', $version, qw(run job --once k echo ran)), "0|ran\n|", "version $version: after an update to 1.3, a job runs");
}

# Each privilege of PUBLIC, as in "EXECUTE ON ROUTINE lease_try(text,text,interval)".
my @privileges = split /\n/, $look->must(q{
	SELECT 'EXECUTE ON ROUTINE ' || oid::regprocedure FROM pg_proc
	 WHERE pronamespace = 'public'::regnamespace AND has_function_privilege('public', oid, 'EXECUTE')
	UNION ALL
	SELECT privilege_type || ' ON ' || oid::regclass FROM pg_class, aclexplode(relacl) WHERE relnamespace = 'public'::regnamespace AND grantee = 0});
my $count = 0;
my @refused;
for my $privilege (@privileges)
{
	my $role = 'Role ' . ++$count;
	$look->must(qq{CREATE ROLE "$role" LOGIN; REVOKE $privilege FROM PUBLIC});
	my @job = ('run', "job$count", '-U', $role, qw(--once k echo ran));
	my $result = leasectl(@job);
	if ($result =~ /^77\|\|/)
	{
		push @refused, $privilege;
		$look->must($_) for $result =~ /an administrator can run: (.*)/g;
		$result = leasectl(@job);
	}
	is($result . $look->must("SELECT r.state, l.state FROM lease_runs AS r JOIN leases AS l USING (name) WHERE name = 'job$count'"),
		"0|ran\n|succeeded|free", "without $privilege, the job is complete, if necessary after the printed grants");
	$look->must("GRANT $privilege TO PUBLIC");
}
like("@refused", qr/ lease_renew\(/, 'a role that cannot renew is refused even for a short job');
unlike("@refused", qr/ lease_(?:acquire|try_all|renew_each|release_nowait)\(/, 'leasectl needs no function that it does not call');

$look->must('CREATE ROLE plain LOGIN; REVOKE EXECUTE ON FUNCTION lease_run_finish FROM PUBLIC');
my $job = Lease::Ctl::start($node, qw(run plain -U plain --ttl 6s), Lease::Ctl::until_file("$dir/end"));
ok($job->prints(qr/^on$/), 'a job without a key needs no privilege to record');
$look->must('REVOKE EXECUTE ON FUNCTION lease_recovery_end FROM PUBLIC');
$look->must(q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'plain'});
ok(Lease::Ctl::wait_for(sub { $job->err =~ /renewed again/ }), 'the reconnect for a renewal checks no privileges');
append_to_file("$dir/end", '');
is($job->status, 0, 'so the running job ends well');
like(leasectl(qw(run plain -U plain echo ran)), qr/\A77\|\|leasectl: the role lacks privileges on lease_recovery_end\n.*an administrator can run: /, 'the next one is refused');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
