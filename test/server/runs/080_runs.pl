# Runs beside old snapshots, crashes, dumps and moves between the two forms.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue qw(waiting);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('runs', restart_after_crash => 'on', synchronous_commit => 'off', autovacuum => 'off');
my ($holder, $late) = map { Lease::Session->connect($node) } 1 .. 2;
sub sql { my ($query, $database) = @_; return $node->safe_psql($database // 'postgres', $query) }
sub try_once { my ($name, $owner, $attempts) = @_; return "SELECT lease_try_once('$name', '$owner', '1 h', 'key', $attempts)" }
sub finish { my ($name) = @_; return "SELECT lease_run_finish('$name', lease_token('$name', 'a'))" }
sub states { my ($name) = @_; return sql("SELECT string_agg(state, ' ' ORDER BY attempt) FROM lease_runs WHERE name = '$name'") }

for my $level ('REPEATABLE READ', 'SERIALIZABLE')
{
	for my $moment (qw(before during))
	{
		my $name = "$level $moment";
		$holder->must(try_once($name, 'a', 3)) if $moment eq 'during';
		$late->must("BEGIN ISOLATION LEVEL $level; SELECT 1");
		$holder->must($_) for try_once($name, 'a', 3), finish($name), "SELECT lease_release('$name', 'a')";
		my $refusal = $ENV{HOSTED} && $moment eq 'during' ? 'NULL' : '40001';    # the hosted try still sees the holder
		is($late->query(try_once($name, 'b', 3)) || 'NULL', $refusal, "$level: a try with a snapshot from $moment a successful run gets $refusal");
		$late->must('ROLLBACK');
	}

	$holder->must("SELECT lease_try('$level changed', 'a', '1 us')");
	$late->must("BEGIN ISOLATION LEVEL $level; SET LOCAL enable_seqscan = off; SELECT 1");
	$holder->must("SELECT lease_try('$level changed', 'a', '1 us')");
	is($late->query(try_once("$level changed", 'b', 1)), '40001', "$level: a try with a snapshot from before the last tenure gets 40001");
	$late->must('ROLLBACK');

	$late->must("BEGIN ISOLATION LEVEL $level; SELECT 1");
	my $token = $holder->must(try_once("$level first", 'a', 1));
	is($late->query("SELECT lease_run_finish('$level first', $token)"), '40001', "$level: a finish with a snapshot from before the grant gets 40001");
	$late->must('ROLLBACK');

	$holder->must(try_once($level, 'a', 1));
	$late->must("BEGIN ISOLATION LEVEL $level; SELECT 1");
	$holder->must("SELECT lease_release('$level', 'a')");
	$late->query($_) for try_once($level, 'b', 1), 'COMMIT';
	is(states($level), 'lost', "$level: a snapshot in which the last attempt still runs allows no further attempt");
	is(sql("SELECT state FROM leases WHERE name = '$level'"), 'free', "$level: a try that starts no run keeps no lease");

	for my $failures (1, 2)
	{
		my $name = "$level forgotten $failures";
		my $fail = "SELECT lease_run_finish('$name', lease_token('$name', 'a'), false)";
		$holder->must($_) for((try_once($name, 'a', 3), $fail) x $failures, "SELECT lease_release('$name', 'a')");
		$late->must("BEGIN ISOLATION LEVEL $level; SELECT 1");
		$holder->must($_) for "SELECT lease_run_forget('$name', 'key')", try_once($name, 'a', 3), finish($name), "SELECT lease_release('$name', 'a')";
		is($late->query(try_once($name, 'b', 3)), '40001', "$level: a snapshot with $failures forgotten failures allows no start after the success");
		$late->must('ROLLBACK');
	}

	my $name = "$level same tenure";
	$holder->must($_) for try_once($name, 'a', 3), "SELECT lease_run_finish('$name', lease_token('$name', 'a'), false)";
	$late->must("BEGIN ISOLATION LEVEL $level; SELECT 1");
	is($late->query("SELECT lease_run_start('$name', 'a', 'key', 3)"), 2, "$level: a snapshot that is current allows the next attempt");
	$late->must("ROLLBACK; BEGIN ISOLATION LEVEL $level; SELECT 1");
	$holder->must($_) for "SELECT lease_run_forget('$name', 'key')", "SELECT lease_run_start('$name', 'a', 'key', 3)", finish($name);
	is($late->query("SELECT lease_run_start('$name', 'a', 'key', 3)"), '40001', "$level: a success in the same tenure prevents the start, too");
	$late->must('ROLLBACK');
}

$holder->must($_) for try_once('twice', 'a', 1), 'BEGIN', finish('twice');
waiting(Lease::Session->connect($node), $late, finish('twice'));
$holder->must('COMMIT');
is($late->got, '55000', 'of two transactions that finish one run, the second fails');

for my $repeat (try_once('repeated', 'a', 3), q{SELECT lease_run_start('repeated', 'a', 'key', 3)})
{
	$holder->must($_) for q{SELECT lease_run_forget('repeated', 'key')}, try_once('repeated', 'a', 3), 'BEGIN', finish('repeated');
	waiting(Lease::Session->connect($node), $late, $repeat);
	$holder->must('COMMIT');
	is($late->got . states('repeated'), 'succeeded', "no run starts while the same tenure commits a success: $repeat");
}

$holder->must(qq{CREATE ROLE app; CREATE ROLE definer;
	CREATE FUNCTION job() RETURNS void LANGUAGE sql SECURITY DEFINER AS \$\$ ${\ try_once('defined', 'a', 1)}; ${\ finish('defined')} \$\$;
	ALTER FUNCTION job OWNER TO definer});
is($holder->query('SET LOCAL ROLE app; SELECT job()') . states('defined'), 'succeeded', 'a SECURITY DEFINER function starts and finishes a run');
$holder->must('DROP FUNCTION job');

$holder->must(q{SET ROLE app; SELECT lease_run_finish('purged', lease_try_once('purged', 'a', '1 h', 'key'), false)});
$holder->must(q{BEGIN; SELECT lease_run_purge('0', 'purged')});
$late->must('SET ROLE app');
waiting(Lease::Session->connect($node), $late, q{CALL lease_purge_all('0', 'purged')});
$holder->must('COMMIT; RESET ROLE');
my $purge = $late->answer;
is_deeply($purge->{rows}, [ [ 0, 0 ] ], 'the second of two purges finds the runs deleted');
is_deeply($purge->{notices}, [], 'it does not take them for the runs of another role');
$late->must('RESET ROLE');

# Returns the state of the run after the call and a crash that loses each asynchronous commit.
sub after_crash
{
	my ($call) = @_;
	my $writer = Lease::Node::stop_wal_writer($node);
	sql("SET lease.recovery_grace = '2 h'; $call");
	Lease::Node::crash_backend($node, $writer);
	return states('crash');
}

my $runs = 'SELECT * FROM lease_runs ORDER BY name, key, attempt';
my $before = sql($runs);
my $dump = $node->basedir . '/dump';
sql('CREATE DATABASE copy');
system_or_bail('pg_dump', '-Fc', '-f', $dump, '-d', $node->connstr('postgres'));
system_or_bail('pg_restore', '--exit-on-error', '-d', $node->connstr('copy'), $dump);
is(sql($runs, 'copy'), $before, 'a restored database has all runs');
for my $form ($ENV{HOSTED} ? qw(extension hosted) : qw(hosted extension))
{
	is(Lease::Hosted::script($node, 'copy', "move-to-$form"), '', "move-to-$form.sql succeeds with runs");
	is(sql($runs, 'copy'), $before, "move-to-$form.sql keeps all runs");
	is(sql(try_once('twice', 'a', 3), 'copy'), '', "a finished key stays finished after move-to-$form.sql");
}

is(after_crash(try_once('crash', 'a', 1)), 'running', 'a start survives a crash, although other commits are asynchronous');
is(after_crash(finish('crash')), 'succeeded', 'a finish survives a crash, although other commits are asynchronous');

Lease::Node::unhurt($node, killed => 1);
$node->stop;
done_testing();
