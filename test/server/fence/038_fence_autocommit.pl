# If a fence ends with its own statement, it protects nothing and gives a WARNING. Statements that write, or
# may write, give no WARNING, and neither do transactions of several statements.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('fence_autocommit');
my $session = Lease::Session->connect($node);
$session->must(q{
	CREATE TABLE work (v int);
	CREATE FUNCTION write_some(int) RETURNS int LANGUAGE sql AS 'INSERT INTO work SELECT generate_series(1, $1); SELECT 1';
	CREATE FUNCTION pass(bigint) RETURNS void LANGUAGE plpgsql AS $$ BEGIN PERFORM lease_fence('job', $1); END $$;
	CREATE FUNCTION loop(bigint) RETURNS void LANGUAGE plpgsql AS $$ DECLARE r record; BEGIN FOR r IN SELECT lease_fence('job', $1) LOOP END LOOP; END $$;
	CREATE PROCEDURE run(bigint) LANGUAGE plpgsql AS $$ BEGIN PERFORM lease_fence('job', $1); COMMIT; PERFORM lease_fence('job', $1); END $$;
	SELECT lease_try('job', 'me', '1 h')});
my $token = $session->must(q{SELECT lease_token('job', 'me')});
$session->must("PREPARE fence AS SELECT lease_fence('job', $token)");
my $fence = "lease_fence('job', $token)";

my $warning = 'WARNING: fence of lease "job" ended with its statement';

sub gives
{
	my ($expected, $what) = @_;
	my $answer = $session->answer;
	is_deeply([ $answer->{state}, @{ $answer->{notices} } ], [ '', @$expected ], $what);
	return;
}

for my $sql (
	"SELECT $fence",
	"SELECT * FROM $fence",
	"SELECT 1 WHERE $fence IS NOT NULL",
	q{SELECT lease_fence('job', lease_token('job', 'me'))},
	q{SELECT lease_fence('job', (SELECT token FROM dist_lock WHERE name = 'job'))},
	q{SELECT lease_fence(name, token) FROM dist_lock},
	'EXECUTE fence')
{
	$session->send($sql);
	gives([$warning], "a warning: $sql");
}

for my $sql (
	"BEGIN; SELECT $fence; COMMIT",
	"SELECT $fence; SELECT 1",
	"SELECT 1; SELECT $fence",
	"SELECT $fence; INSERT INTO work VALUES (1)",
	"INSERT INTO work SELECT 1 WHERE $fence IS NOT NULL",
	"UPDATE work SET v = 2 WHERE v = 0 AND $fence IS NOT NULL",
	"DELETE FROM work WHERE $fence IS NULL",
	"MERGE INTO work USING (SELECT 1 WHERE $fence IS NOT NULL) s ON true WHEN MATCHED THEN UPDATE SET v = 3",
	"WITH w AS (INSERT INTO work VALUES (1) RETURNING v) SELECT $fence FROM w",
	"WITH w AS (DELETE FROM work WHERE v = 0 RETURNING v) SELECT $fence",
	"SELECT $fence FROM write_some(1)",
	"SELECT $fence FROM write_some(0)",
	"SELECT $fence, write_some(0)",
	"SELECT $fence, nextval('dist_lock_token')",
	"SELECT $fence, pg_notify('work', 'done')",
	"SELECT pass($token)",
	"SELECT loop($token)",
	"DO \$\$ BEGIN PERFORM $fence; END \$\$",
	"DO \$\$ DECLARE r record; BEGIN FOR r IN SELECT $fence LOOP END LOOP; END \$\$",
	"CALL run($token)",
	"CREATE TABLE copied AS SELECT 1 WHERE $fence IS NOT NULL")
{
	$session->send($sql);
	gives([], "no warning: $sql");
}
$session->must('BEGIN');
$session->send("SELECT $fence");
gives([], 'no warning in a transaction block');
$session->send('COMMIT');
gives([], 'nor at its end');

# In the extended protocol, the transaction ends with the pipeline.
my @fence = (q{SELECT lease_fence('job', $1)}, $token);
$session->send_pipeline([@fence]);
gives([$warning], 'a warning for a single statement with parameters');
my @none = ('UPDATE work SET v = 2 WHERE v = 0');
for my $pipeline ([ [@fence], ['INSERT INTO work VALUES (1)'] ], [ [@fence], [@none] ], [ [@none], [@fence] ], [ ['BEGIN'], [@fence], ['COMMIT'] ])
{
	$session->send_pipeline(@$pipeline);
	gives([], 'no warning in a pipeline: ' . join '; ', map { $_->[0] } @$pipeline);
}
$session->send("SELECT lease_fence('job', 1)");
is($session->got, 'LEASE', 'a fence that fails');
is_deeply($session->answer->{notices}, [], 'gives its error only');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
