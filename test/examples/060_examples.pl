# Runs the files of examples/ that no other test runs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use File::Basename;
use File::Find;
use Lease::Node;
use Lease::Examples;
use PostgreSQL::Test::Utils;
use Test::More;

sub files_in
{
	my ($folder) = @_;
	my @files;
	find({ no_chdir => 1, wanted => sub { push @files, $_ if -f } }, "$FindBin::Bin/../../$folder");
	return @files;
}
my $tests = join '', map { slurp_file($_) } grep { m{\.pl$|/package/[a-z]+$} } files_in('test');
is_deeply([ grep { !/\.dockerignore$/ && $tests !~ /\b\Q$_\E\b/ } map { basename($_) } files_in('examples') ], [],
	'a test names each file of examples/');

# These examples are commands that the project itself runs.
my ($commands) = examples('first/demo.sh');
my $ci = text_of('.ci/run');
is_deeply([ grep { $ci !~ /\bstep \Q$_\E$/m } $commands =~ /^(make \w+)/mg ], [], 'README: the two commands are run before a change goes in');
my ($parts) = $ci =~ /^parts=\((.+)\)$/m or die '.ci/run lists no parts';
is_deeply([ text_of('.github/workflows/test.yml') =~ /part: \[(.*)\]/ ], [ $parts =~ s/ /, /gr ], 'the GitHub workflow runs each part of .ci/run');
my ($install) = examples('first/install.sh');
my $build = text_of('test/pgxs/build.sh');
is_deeply([ grep { $build !~ /^ok .*\b$_\b/m } $install =~ /(?:^|sudo )(make(?: [a-z]+\b(?!=))?)/mg ], [], 'README: installing is what its test does');
is_deeply([ grep { $build !~ /\b$_=/ } $install =~ / ([a-z]+)=/g ], [], 'by these variables');
my $alone = examples('setup/leasectl-only.sh');
is_deeply([ grep { $build !~ /^ok .*\b$_\b/m } $alone =~ /^(?:sudo )?(make [a-z-]+)/mg ], [], 'the build test runs the commands that install leasectl alone');
is_deeply([ grep { $build !~ /\b$_=/ } $alone =~ /\b([a-z]+)=/g ], [], 'the build test sets their variables');
my $deps = text_of('test/harness/needs.bash');
is_deeply([ grep { $deps !~ /(?:echo|programs) "?\Q$_\E/ } map { s/-15$//r } grep { !/^make$/ } split ' ', ($install =~ /apt-get install (.*)/)[0] =~ s/=".*?"//gr ], [], 'with the packages that the tests install');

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
is(shell(examples('setup/create.sh')), "CREATE EXTENSION\n", 'install: the extension is created');

# Databases for the tests of an application
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
is(shell(examples('drivers/template.sh')), "CREATE EXTENSION\n", 'drivers: template1 has the extension');
$node->safe_psql('postgres', 'CREATE DATABASE app_test OWNER app');
my ($free) = examples('drivers/free.sql');
$node->safe_psql('app_test', q{SELECT lease_run_finish('theirs', lease_try_once('theirs', 'admin', '1 h', 'today')),
	lease_try('cools', 'admin', '1 h'), lease_release('cools', 'admin', '1 h')});
is($node->safe_psql('app_test', "SELECT lease_try_all('{job,kept}', 'test 1', '1 h') IS NOT NULL, lease_release('kept', 'test 1', '1 h');
		$free SELECT lease_try_all('{job,kept}', 'test 2', '1 h') IS NOT NULL", extra_params => [ '-U', 'app' ]),
	"t|t\n{job}\nt\nt", 'drivers: the next test begins with free leases');
my $run = q{SELECT lease_run_finish('report', lease_try_once('report', 'test 3', '1 h', 'today'));};
like($node->safe_psql('app_test', "$run $free $run SELECT attempt, state FROM lease_runs WHERE name = 'report'", extra_params => [ '-U', 'app' ]),
	qr/\n1\|succeeded\z/, 'a key that one test has finished runs again in the next test');
is($node->safe_psql('app_test', q{SELECT l.state, r.state FROM leases AS l LEFT JOIN lease_runs AS r USING (name) WHERE l.role <> 'app' ORDER BY name}),
	"cooling|\nheld|succeeded", 'the leases and runs of another role stay');
$node->safe_psql('app_test', q{SELECT lease_run_finish('shared', lease_try_once('shared', 'admin', '1 h', 'today', 2), false), lease_release('shared', 'admin')});
like($node->safe_psql('app_test', "SELECT lease_run_finish('shared', lease_try_once('shared', 'test 4', '1 h', 'today', 2)); $free
		SELECT name, count(*) FROM lease_runs WHERE name <> 'theirs' GROUP BY name", extra_params => [ '-U', 'app' ]),
	qr/\nt\nshared\|2\z/, 'a key with an attempt of another role stays, and the other keys go');

sub runs { my ($sql) = @_; return $node->safe_psql('postgres', $sql); }

# SQL clients
is(runs(examples('first/lease.sql')), "t\nt\nt", 'SQL clients: the example');
runs(examples('first/every-minute.sql'));
is(runs(q{SELECT r.state, l.state FROM lease_runs AS r JOIN leases AS l USING (name) WHERE name = 'sync'}), 'succeeded|free', 'SQL clients: a job every minute');
runs(q{SELECT lease_try('sync', 'node-b', '1 h')});
is(runs(examples('first/every-minute.sql')), '', 'which does nothing if it is refused');
my @waiting = split /\n/, runs(examples('first/waiting.sql'));
is(scalar @waiting, 3, 'waiting: three calls that may wait');
like($waiting[0], qr/^\d{16}$/, 'a token');
is("@waiting[1, 2]", "$waiting[0] $waiting[0]", 'which is still live in the second, and is another one for the third');

subtest 'poll.sh keeps a place until it gets the lease' => sub {
	local @ENV{qw(PGHOST PGPORT PGDATABASE OWNER)} = ($node->host, $node->port, 'postgres', "it's me");
	runs(q{SELECT 1 / lease_try('report', 'holder', '1 h')::int});
	my $script = IPC::Run::start([ 'sh', '-c', examples('first/poll.sh') ], '>', \my $token);
	ok($node->poll_query_until('postgres', q{SELECT waiters = 1 FROM leases WHERE name = 'report'}), 'it is in the queue');
	runs(q{SELECT lease_release('report', 'holder')});
	ok($script->finish, 'it succeeds');
	is($token, runs(q{SELECT lease_token('report', 'it''s me')}) . "\n", 'and prints its token');

	local $ENV{OWNER} = 'too late';
	IPC::Run::run([ 'sh', '-c', examples('first/poll.sh') =~ s/seq 100/seq 2/r ]);
	is($? >> 8, 75, 'it exits with 75 if the lease stays held');
	is(runs(q{SELECT waiters, lease_break(name) FROM leases WHERE name = 'report'}), '0|t', 'and leaves the queue');
};

# Rights, of both pages
runs($_) for examples('setup/takers.sql', 'setup/operators.sql');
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

# Choice of the ttl
runs(q{SELECT lease_break(name) FROM leases});
runs(q{SELECT lease_try(name, 'me', '30 s') FROM unnest('{calm,late,new}'::text[]) AS name});
runs(q{UPDATE dist_lock SET min_margin = CASE name WHEN 'calm' THEN interval '20 s' WHEN 'late' THEN interval '5 s' END});
is(runs(examples('operations/margins.sql')),
	"late|00:00:30|00:00:05|0\ncalm|00:00:30|00:00:20|0\nnew|00:00:30||0", 'recipes: the smallest margins come first');

# Old rows
runs(q{SELECT lease_try('order 17', 'me', '1 s'), lease_release('order 17', 'me')});
runs(q{UPDATE dist_lock SET expiry = now() - interval '31 days' WHERE name = 'order 17'});
is(runs(examples('operations/purge.sql')), '1|0', 'monitoring: a row that is old is purged');
is(runs(q{SELECT count(*) FROM leases WHERE name IN ('calm', 'order 17')}), 1, 'and no other');

# What to call instead of another tool's calls
for my $tool (qw(shedlock.sql advisory.sql redis.sql etcd.sql))
{
	runs(q{SELECT lease_break('report')});
	runs(q{CALL lease_watch('report', 0, '0')});
	my ($out, $state) = Lease::Node::answer($node, examples("migrating/$tool"));
	is($state, '', "$tool: they work one after the other");
	unlike($out, qr/^f$/m, "$tool: and do what they should");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
