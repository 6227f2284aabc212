# A test runs each example of README.md and doc/. This test runs those that no other test runs, and also the
# equivalents of other tools' calls in doc/migrating.md.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Pages;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

# Each section with the kind of its examples, and the test that runs them.
my %run_by = (
	'README.md' => [
		[ 'Demo and tests', 'sh', '.ci/run' ],
		[ 'Install', 'sh', 'test/pgxs/build.sh' ],
		[ 'Example', 'sql', 'test/examples/060_examples.pl test/package/run' ],
		[ 'Client libraries', 'python', 'test/clients/050_python.pl' ],
		[ 'leasectl', 'sh', 'test/leasectl/024_leasectl_recipes.pl' ] ],
	'doc/fencing.md' => [
		[ 'Tables in the same database', 'sql sql', 'test/examples/033_pages.pl' ],
		[ 'A table in another database', 'sql sql sql', 'test/examples/033_pages.pl' ],
		[ 'A file', 'sh', 'test/examples/033_pages.pl' ] ],
	'doc/drivers.md' => [
		[ 'Python', 'python', 'test/drivers/040_programs.pl' ],
		[ 'Node.js', 'js', 'test/drivers/040_programs.pl' ],
		[ 'Java', 'java', 'test/drivers/040_programs.pl' ],
		[ 'Tests of your application', 'sh sql', 'test/examples/060_examples.pl' ] ],
	'doc/attached.md' => [
		[ 'Maintenance script', 'sql', 'test/examples/055_keeper_guide.pl' ] ],
	'doc/failover.md' => [
		[ 'Recovery period', 'ini', 'test/server/recovery/016_recovery_copies.pl' ],
		[ 'Advance the sequence', 'sql', 'test/server/recovery/013_logical.pl test/server/recovery/016_recovery_copies.pl' ],
		[ 'Patroni', 'yaml', 'test/failover/patroni.pl' ],
		[ 'Logical replication', 'sql', 'test/server/recovery/013_logical.pl' ] ],
	'doc/hosted.md' => [
		[ 'Install', 'sh', 'test/hosted/020_install.pl' ],
		[ 'Move to the extension and back', 'sh sh', 'test/hosted/060_move.pl' ] ],
	'doc/install.md' => [
		[ 'Install leasectl only', 'sh', 'test/pgxs/build.sh' ],
		[ 'Create the extension', 'sh', 'test/examples/060_examples.pl' ] ],
	'doc/monitoring.md' => [
		[ 'Set up', 'sql sh sql yaml', 'test/drivers/030_monitoring.pl' ],
		[ 'Alerts for a leader or a regular job', 'yaml', 'test/drivers/030_monitoring.pl' ],
		[ 'Owners', 'sql', 'test/drivers/030_monitoring.pl' ],
		[ 'Long queries', 'sql', 'test/drivers/030_monitoring.pl' ],
		[ 'pg_stat_statements', 'sql', 'test/drivers/030_monitoring.pl' ],
		[ 'Purge old rows', 'sql', 'test/examples/060_examples.pl' ] ],
	'doc/migrating.md' => [
		[ 'ShedLock in a Spring application', 'sql java sql', 'test/clients/054_java.pl' ] ],
	'doc/permissions.md' => [
		[ 'Who may take leases', 'sql', 'test/examples/060_examples.pl' ],
		[ 'Who may break leases', 'sql', 'test/examples/060_examples.pl' ],
		[ 'The owner of a database', 'sql', 'test/server/upgrade/066_database_owner.pl' ] ],
	'doc/recipes.md' => [
		[ 'The database server', 'sh', 'test/examples/063_nightly.pl' ],
		[ 'The five machines', 'sh cron', 'test/examples/063_nightly.pl test/leasectl/024_leasectl_recipes.pl' ],
		[ 'systemd timer', 'ini ini', 'test/leasectl/024_leasectl_recipes.pl' ],
		[ 'Migration by one node', 'sh sh sql', 'test/examples/061_recipes.pl' ],
		[ 'Leader election', 'sh sh sql', 'test/examples/061_recipes.pl' ],
		[ 'Address of the leader', 'sql sql', 'test/examples/061_recipes.pl' ],
		[ 'Rolling deployment', 'sql', 'test/examples/061_recipes.pl' ],
		[ 'Worker slots', 'sql', 'test/examples/061_recipes.pl' ],
		[ 'Readers and writers', 'sql sql', 'test/examples/068_readers_writers.pl' ],
		[ 'A job every minute', 'sql', 'test/examples/061_recipes.pl' ],
		[ 'Batch job with fenced writes', 'sql sh sh', 'test/examples/061_recipes.pl' ],
		[ 'From psql', 'sql', 'test/examples/009_psql.pl' ],
		[ 'Maintenance commands', 'sh', 'test/examples/061_recipes.pl' ],
		[ 'Choice of the ttl', 'sql', 'test/examples/060_examples.pl' ],
		[ 'Over several servers', 'sh', 'test/examples/062_servers.pl' ] ],
	'doc/troubleshooting.md' => [
		[ 'A job does not run', 'sql', 'test/examples/060_examples.pl' ],
		[ 'End a session that keeps a lease', 'sql', 'test/examples/060_examples.pl' ] ],
	'doc/waiting.md' => [
		[ 'Example', 'sql', 'test/examples/060_examples.pl' ] ]);

for my $page (pages())
{
	my @found = map {
		my ($title, $text) = @$_;
		my @languages = $text =~ /^```(\w+)\n/mg;
		@languages ? [ $title, "@languages" ] : ()
	} sections($page);
	is_deeply(\@found, [ map { [ @$_[ 0, 1 ] ] } @{ $run_by{$page} } ], "$page: each example is run by a test");
	for my $section (@{ $run_by{$page} })
	{
		ok(-e "$FindBin::Bin/../../$_", "$page, $section->[0]: by $_") for split / /, $section->[2];
	}
}
# The remaining examples are commands that the project itself runs.
my ($commands) = examples('README.md', 'Demo and tests', 'sh');
my $ci = text_of('.ci/run');
is_deeply([ grep { $ci !~ /^step \Q$_\E\b/m } $commands =~ /^(make \w+)/mg ], [], 'README: the two commands are run before a change goes in');
my ($install) = examples('README.md', 'Install', 'sh');
my $build = text_of('test/pgxs/build.sh');
is_deeply([ grep { $build !~ /^ok .*\b$_\b/m } $install =~ /^(?:sudo )?(make(?: [a-z]+\b(?!=))?)/mg ], [], 'README: installing is what its test does');
is_deeply([ grep { $build !~ /\b$_=/ } $install =~ /\b([a-z]+)=/g ], [], 'by these variables');
my $deps = text_of('test/harness/deps');
is_deeply([ grep { $deps !~ /echo "?\Q$_\E/ } map { s/-15$//r } grep { !/^make$/ } split ' ', ($install =~ /apt-get install ([^#]*)/)[0] ], [], 'with the packages that the tests install');

my $node = Lease::Node::make('examples');
$node->safe_psql('postgres', 'DROP EXTENSION lease');

# Runs them as the administrator of a machine does.
sub shell
{
	my ($lines) = @_;
	local @ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
	$lines =~ s/^sudo -u postgres //gm;
	return scalar qx($lines);
}
$node->safe_psql('postgres', 'CREATE DATABASE jobs');
is(shell(examples('doc/install.md', 'Create the extension', 'sh')), "CREATE EXTENSION\n", 'install: the extension is created');

# doc/drivers.md: databases for the tests of an application
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
is(shell(examples('doc/drivers.md', 'Tests of your application', 'sh')), "CREATE EXTENSION\n", 'drivers: template1 has the extension');
$node->safe_psql('postgres', 'CREATE DATABASE app_test OWNER app');
my ($free) = examples('doc/drivers.md', 'Tests of your application', 'sql');
is($node->safe_psql('app_test', "SELECT lease_try_all('{job,kept}', 'test 1', '1 h') IS NOT NULL, lease_release('kept', 'test 1', '1 h');
		$free SELECT lease_try_all('{job,kept}', 'test 2', '1 h') IS NOT NULL", extra_params => [ '-U', 'app' ]),
	"t|t\n{job}\nt\nt", 'drivers: the next test begins with free leases');

sub runs { my ($sql) = @_; return $node->safe_psql('postgres', $sql); }

# README
is(runs(examples('README.md', 'Example', 'sql')), "t\nt\nt", 'README: the example');
my @waiting = split /\n/, runs(examples('doc/waiting.md', 'Example', 'sql'));
is(scalar @waiting, 3, 'waiting: three calls that may wait');
like($waiting[0], qr/^\d{16}$/, 'a token');
is("@waiting[1, 2]", "$waiting[0] $waiting[0]", 'which is still live in the second, and is another one for the third');

# Rights, of both pages
runs(examples('doc/permissions.md', $_, 'sql')) for 'Who may take leases', 'Who may break leases';
sub as_reporter
{
	my ($sql) = @_;
	$node->psql('postgres', $sql, stderr => \my $err, extra_params => [ '-U', 'reporter', '-v', 'VERBOSITY=sqlstate' ]);
	return $err =~ /ERROR:  (\w{5})$/ ? $1 : '';
}
is(as_reporter(q{SELECT lease_try('hour', 'me', '1 h')}), '', 'permissions: the longest ttl of a role');
is(as_reporter(q{SELECT lease_try('hour', 'me', '61 min')}), '22023', 'and nothing longer');
{
	local $ENV{PGOPTIONS} = '-c lease.max_ttl=0';
	is(as_reporter(q{SELECT lease_try('hour', 'me', '61 min')}), '42501', 'nor by the options of its connection');
	is(as_reporter(q{RESET lease.max_ttl; SELECT lease_try('hour', 'me', '61 min')}), '42501', 'taken back or not');
	runs(q{CREATE FUNCTION look() RETURNS bigint LANGUAGE sql SECURITY DEFINER SET lease.max_ttl = 0 AS $$ SELECT lease_token('hour', 'me') $$});
	is(as_reporter(q{SELECT look(); SELECT lease_try('hour', 'me', '61 min')}), '42501', 'nor if the library is loaded in a function that sets it for itself');
	is((Lease::Node::answer($node, q{SELECT lease_try('long', 'me', '61 min')}))[0], 't', 'an administrator may say it there');
}
is(as_reporter(q{SELECT lease_break('hour')}), '42501', 'nor may it break');
is((Lease::Node::answer($node, q{SET ROLE operators; SELECT lease_break('hour'), lease_purge('1 h')}))[0], 't|0', 'operators may');

runs('CREATE ROLE anybody');
for my $call (q{SELECT lease_try('job', 'me', '1 s')}, q{SELECT lease_try_any('{job}', 'me', '1 s')}, q{CALL lease_acquire('job', 'me', '1 s', '0')},
	q{SELECT lease_try_all('{job}', 'me', '1 s')}, q{CALL lease_acquire_all('{job}', 'me', '1 s', '0')})
{
	is((Lease::Node::answer($node, "SET ROLE anybody; $call"))[1], '42501', "permissions: a role without the privilege: $call");
	is((Lease::Node::answer($node, "SET ROLE reporter; $call"))[1], '', "permissions: a role with the privilege: $call");
}

# doc/recipes.md: choice of the ttl
runs(q{SELECT lease_break(name) FROM leases});
runs(q{SELECT lease_try(name, 'me', '30 s') FROM unnest('{calm,late,new}'::text[]) AS name});
runs(q{UPDATE dist_lock SET min_margin = CASE name WHEN 'calm' THEN interval '20 s' WHEN 'late' THEN interval '5 s' END});
is(runs(examples('doc/recipes.md', 'Choice of the ttl', 'sql')),
	"late|00:00:30|00:00:05|0\ncalm|00:00:30|00:00:20|0\nnew|00:00:30||0", 'recipes: the smallest margins come first');

# doc/monitoring.md: old rows
runs(q{SELECT lease_try('order 17', 'me', '1 s'), lease_release('order 17', 'me')});
runs(q{UPDATE dist_lock SET expiry = now() - interval '31 days' WHERE name = 'order 17'});
is(runs(examples('doc/monitoring.md', 'Purge old rows', 'sql')), 1, 'monitoring: a row that is old is purged');
is(runs(q{SELECT count(*) FROM leases WHERE name IN ('calm', 'order 17')}), 1, 'and no other');

# doc/migrating.md: what to call instead of another tool's calls
for my $tool ('ShedLock', 'Advisory locks', 'Redis', 'etcd')
{
	my ($table) = map { $_->[1] } grep { $_->[0] eq $tool } sections('doc/migrating.md');
	my @calls = $table =~ /^\| .* \| `([^`|]+)` \|$/mg;
	is(scalar @calls, scalar(() = $table =~ /^\| /mg) - 2, "$tool: a call in each row");
	runs(q{SELECT lease_break('report')});
	runs(q{CALL lease_watch('report', 0, '0')});
	my ($out, $state) = Lease::Node::answer($node, join '', map { /\\gset$/ ? "$_\n" : "$_;\n" } @calls);
	is($state, '', "$tool: they work one after the other");
	unlike($out, qr/^f$/m, "$tool: and do what they should");
}

# doc/troubleshooting.md: a job that does not run
my ($look) = examples('doc/troubleshooting.md', 'A job does not run', 'sql');
my ($end) = examples('doc/troubleshooting.md', 'End a session that keeps a lease', 'sql');
my $forgotten = Lease::Session->connect($node);
my $pid = $forgotten->must('SELECT pg_backend_pid()');
$forgotten->must('BEGIN');
$forgotten->must(q{SELECT lease_try('nightly-report', 'node-a', '1 h')});
like(runs($look), qr/^free\|[^\n]*\nbusy\|$pid\|\d[^\n]*$/, 'troubleshooting: a forgotten transaction is seen');
is(runs($end), "$pid|t", 'and ended');
$node->poll_query_until('postgres', q{SELECT lease_try('nightly-report', 'node-b', '1 h')}) or die;
like(runs($look), qr/^held\|node-b\|00:59:5\d[^\n]*$/, 'the next one has the lease');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
