# Leases on the coordinator of Citus keep their promises, and the fence protects writes on the workers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Citus;
use Lease::Node;
use Lease::Queue;
use PostgreSQL::Test::Utils;
use Test::More;

my ($coordinator, @workers) = Lease::Citus::cluster();
Lease::Node::install($coordinator, 'postgres');
command_ok([ 'leasectl', 'doctor', '--conformance', '-d', $coordinator->connstr('postgres') ], 'the coordinator passes the conformance checks');

my ($look, $holder, $slow, $fast) = map { Lease::Session->connect($_) } $coordinator, $coordinator, @workers;
$look->must($_) for 'CREATE TABLE work (id int)', q{SELECT create_distributed_table('work', 'id')};

# A deferred trigger delays PREPARE on the first worker, until the test gives up an advisory lock.
my $shard = $look->must('SELECT shard_name FROM citus_shards WHERE nodeport = ' . $workers[0]->port);
$slow->must(qq{SET citus.enable_ddl_propagation = off; SET citus.enable_manual_changes_to_shards = on;
	CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
	CREATE CONSTRAINT TRIGGER delay AFTER INSERT ON $shard INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION delay();
	SELECT pg_advisory_lock(1)});

my $token = $holder->must(q{CALL lease_acquire('job', 'first', '1 h')});
$holder->must($_) for 'BEGIN', "SELECT lease_fence('job', $token)", 'INSERT INTO work SELECT generate_series(1, 20)';
$look->must(q{SELECT lease_renew('job', 'first', '1 us')});
$holder->send('COMMIT');
my $prepared = q{FROM pg_stat_activity WHERE query LIKE 'PREPARE TRANSACTION%' AND wait_event = 'ClientRead'};
ok(eventually($fast, "SELECT count(*) = 1 $prepared"), 'the second worker prepares its part');
my $paused = $fast->must("SELECT pid $prepared") or BAIL_OUT('no process to pause');
kill STOP => $paused;
$slow->must('SELECT pg_advisory_unlock(1)');
ok(eventually($slow, "SELECT count(*) > 0 FROM $shard"), 'the first worker commits its part');
is($look->query(q{SELECT lease_try('job', 'second', '1 h')}), 'f', 'an expired lease is not granted while a worker has not committed fenced writes');
kill CONT => $paused;
$look->must(q{CALL lease_acquire('job', 'second', '1 h')});
is($look->must('SELECT count(*) FROM work'), 20, 'the next holder reads the writes on both workers');
$holder->answer;
is($holder->query("SELECT lease_fence('job', $token); INSERT INTO work VALUES (0)"), 'LEASE', 'the fence stops a distributed write of the last holder');

$token = $holder->must(q{SELECT lease_try_once('import', 'first', '1 h', 'key')});
my $import = "INSERT INTO work SELECT generate_series(21, 40); SELECT lease_run_finish('import', $token)";
$holder->must($import);
is($holder->query($import) . ' ' . $look->must('SELECT count(*) FROM work'), '55000 40', 'distributed writes commit once with the end of their run');

for my $node ($coordinator, @workers)
{
	Lease::Node::unhurt($node);
	$node->stop;
}
done_testing();
