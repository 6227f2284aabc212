# The commands of doc/hosted.md move leases to the extension and back, while a job runs.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Hosted;
use Lease::Node;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

$ENV{HOSTED} = 1;
my $node = Lease::Node::make('move');
$node->safe_psql('postgres', 'CREATE ROLE guest; CREATE DATABASE jobs');
Lease::Node::install($node, 'jobs');
@ENV{qw(PGHOST PGPORT)} = ($node->host, $node->port);
my ($to_extension, $to_hosted) = map { "psql -d jobs -f $Lease::Hosted::top/sql/move-to-$_.sql" } qw(extension hosted);
my ($owner, $other) = map { Lease::Session->connect($node, database => 'jobs', user => 'tenant') } 1, 2;

my $token = $owner->must(q{CALL lease_acquire('held', 'a', '1 h')});
$owner->must(<<'SQL');
SELECT lease_set_note('held', 'a', 'it''s a note'), lease_try('cooling', 'a', '1 h'), lease_release('cooling', 'a', '1 h');
INSERT INTO dist_lock (name, token) VALUES ('purged', 4000000000000000000);
SELECT lease_purge('0');
REVOKE EXECUTE ON FUNCTION lease_try FROM PUBLIC;
GRANT EXECUTE ON FUNCTION lease_break, lease_skip_recovery TO guest;
CREATE TABLE work (n int) PARTITION BY LIST (n);
CREATE TABLE "first part" PARTITION OF work DEFAULT;
CREATE TRIGGER fenced BEFORE INSERT ON work FOR EACH ROW EXECUTE FUNCTION lease_fenced('held');
ALTER TABLE "first part" ENABLE ALWAYS TRIGGER fenced;
SQL
my $state = q{SELECT d::text, note, has_function_privilege('guest', 'lease_try'::regproc, 'EXECUTE'), has_function_privilege('guest', 'lease_break'::regproc, 'EXECUTE'),
	has_function_privilege('public', 'lease_skip_recovery'::regproc, 'EXECUTE'),
	ARRAY(SELECT tgenabled FROM pg_trigger ORDER BY 1) FROM dist_lock d JOIN leases USING (name) WHERE name <> 'job' ORDER BY name};
my $before = $owner->must($state);
my $last = 4000000000000000000;

$owner->must('BEGIN; LOCK TABLE lease_internal.lease_row');
$other->send(q{CALL lease_watch('held', NULL)});
eventually($owner, 'SELECT count(*) = 1 FROM pg_locks WHERE NOT granted') or die 'the watcher does not wait';
is($owner->query('LOCK TABLE lease_internal.queue NOWAIT'), '', 'a watcher cannot deadlock with a move');
$owner->must('ROLLBACK');
$other->answer;

my $end = $node->basedir . '/end';
my $job = Lease::Ctl::start($node, qw(run job --ttl 12s -U tenant -d jobs sh -c), "until [ -e $end ]; do sleep 0.1; done");
eventually($owner, q{SELECT count(*) = 1 FROM leases WHERE name = 'job'}) or die 'the job does not start';

for ([ 'extension', $to_extension, 1 ], [ 'hosted', $to_hosted, 0 ])
{
	my ($form, $command, $extensions) = @$_;
	my $refusal = sub { Lease::Hosted::script($node, 'jobs', "move-to-$form") };
	$other->must("BEGIN; SELECT lease_fence('held', $token)");
	like($refusal->(), qr/(?:lock timeout|has passed a fence).*status 3$/s, "to $form: not during a fence");
	$other->must('COMMIT; CREATE VIEW mine AS TABLE leases');
	like($refusal->(), qr/view public.mine depends on.*status 3$/s, 'no view of the user is lost');
	$other->must('DROP VIEW mine');
	for ([ 'columns', 'ALTER TABLE dist_lock ADD mine int', 'ALTER TABLE dist_lock DROP mine' ],
		[ 'constraints', 'ALTER TABLE dist_lock ADD CONSTRAINT mine CHECK (token > 0)', 'ALTER TABLE dist_lock DROP CONSTRAINT mine' ],
		[ 'publications', 'CREATE PUBLICATION mine FOR TABLE dist_lock', 'DROP PUBLICATION mine' ],
		[ 'privileges on columns', 'GRANT SELECT (name) ON dist_lock TO guest', 'REVOKE ALL ON dist_lock FROM guest' ],
		[ 'row security', map { "ALTER TABLE dist_lock_note $_ ROW LEVEL SECURITY" } 'ENABLE', 'DISABLE' ])
	{
		my ($kind, $add, $remove) = @$_;
		$node->safe_psql('jobs', $add);
		like($refusal->(), qr/additional $kind.*status 3$/s, "nor $kind");
		$node->safe_psql('jobs', $remove);
	}
	$node->safe_psql('jobs', q{INSERT INTO dist_lock_run (name, key, attempt, token, owner, succeeded) SELECT 'old', i, 1, i, 'a', false FROM generate_series(1, 20001) AS i});
	like($refusal->(), qr/more than 20000 runs.*leasectl purge.*status 3$/s, 'not if the copy of the runs could cost a lease');
	$node->safe_psql('jobs', q{CALL lease_purge_all('0', 'old')});
	if ($form eq 'hosted')
	{
		$other->must(q{SELECT lease_attach('held', 'a')});
		like($refusal->(), qr/lease "held" is attached/, 'not with an attached lease');
		$other->must(q{SELECT lease_detach('held', 'a')});
	}

	is_deeply([ run_command([ 'sh', '-ec', $command ]) ], [ '', '' ], "to $form");
	is($owner->must(q{SELECT count(*) FROM pg_extension WHERE extname = 'lease'}), $extensions, 'has replaced the functions');
	is($owner->must($state), $before, 'leases, notes, rights and triggers are the same');
	is($node->safe_psql('jobs', q{SELECT has_function_privilege('guest', 'lease_skip_recovery'::regproc, 'EXECUTE')}), 'f', 'but a move brings no right to skip a recovery period');
	is($owner->query('INSERT INTO work VALUES (1)'), 'LEASE', 'the table needs a fence');
	is($owner->query("INSERT INTO work SELECT 1 FROM lease_fence('held', $token) RETURNING n"), 1, 'which the old token passes');
	my $next = $owner->must(q{CALL lease_acquire('purged', 'a', '1 us')});
	cmp_ok($next, '>', $last, 'the token of a purged lease rises');
	$last = $next;
	my $now = $owner->must(q{SELECT now() FROM lease_purge('0')});
	ok(eventually($owner, "SELECT renewed_at > '$now' FROM leases WHERE name = 'job'"), 'the job renews its lease');
}
append_to_file($end, '');
is($job->status, 0, 'the job has held its lease all the time') or diag($job->err);

$node->safe_psql('postgres', q{CREATE DATABASE limited; CREATE ROLE batch LOGIN; ALTER DATABASE limited SET lease.max_ttl = 60;
	ALTER ROLE batch SET lease.max_ttl = '1d'});
$node->safe_psql('limited', 'CREATE EXTENSION lease');
is(Lease::Hosted::script($node, 'limited', 'move-to-hosted'), '', 'a database in which one role has a larger max_ttl moves');
is_deeply([ map { Lease::Session->connect($node, database => 'limited', user => $_)->query(q{SELECT lease_try('long', 'a', '1 h')}) } qw(tenant batch) ],
	[ '22023', 't' ], 'each role keeps its max_ttl');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
