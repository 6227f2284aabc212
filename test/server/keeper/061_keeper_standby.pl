# With lease.recovery_grace, the keeper does not wait for a stalled standby. Its row locks cause WAL, which must not make
# a commit synchronous.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Keeper;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('stalled', streaming => 1, autovacuum => 'off', wal_log_hints => 'on', 'lease.recovery_grace' => '2 h');
my ($look, $holder, $altering) = map { Lease::Session->connect($node) } 1 .. 3;
$look->must('CREATE INDEX pause ON dist_lock (takeovers)');
attached($holder, '1 h', 'job');
attached($look, '2 h', 'model');
my $keeper_waits = "SELECT wait_event = '%s' FROM $Lease::Keeper::keepers";

# A process opens all indexes before it locks its first row, so a locked index pauses the keeper there. By the end of
# another round, the keeper has opened the table.
my $since = $look->must('SELECT clock_timestamp()');
eventually($look, "SELECT state = 'idle' AND state_change > '$since' FROM $Lease::Keeper::keepers") or die 'no round';
$altering->must('BEGIN; ALTER INDEX pause SET TABLESPACE pg_default');

$node->append_conf('postgresql.conf', "synchronous_standby_names = 'nobody'");
$node->reload;
$clock->set_to($look->must(q{SELECT now() + '30 min'}));
eventually($look, sprintf $keeper_waits, 'relation') or die 'the keeper does not renew';
$holder->end;
$altering->must('ROLLBACK');

# Waits for the condition, and returns false if the keeper waits for the standby instead.
sub without_standby
{
	my ($condition) = @_;
	eventually($look, sprintf "SELECT ($condition) OR ($keeper_waits)", 'SyncRep');
	return $look->must($condition) eq 't';
}
ok(without_standby(q{SELECT owner IS NULL FROM dist_lock WHERE name = 'job'}),
	'the keeper releases a lease whose session ended during a renewal');

# Each row that the keeper has renewed keeps its lock in xmax. After a checkpoint, the hint bit for that is logged.
sub renews_all
{
	my $due = $look->must(q{SELECT now() + '30 min'});
	$clock->set_to($due);
	return without_standby("SELECT min(renewed_at) >= timestamptz '$due' - interval '1 min' FROM dist_lock WHERE owner IS NOT NULL");
}
$altering->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');    # prevents pruning, which would set the hints
$look->must('SET synchronous_commit = local');
$look->must(q{
	INSERT INTO dist_lock (name, token, owner, expiry, renewed_at, ttl, session_pid, session_start)
	SELECT 'copy ' || n, token, owner, now() + '1 h', now(), '1 h', session_pid, session_start
	FROM dist_lock, generate_series(1, 200) AS n WHERE name = 'model';
	DELETE FROM dist_lock WHERE name = 'model'});
ok(renews_all(), 'it renews leases on several pages');
$look->must('CHECKPOINT; SELECT count(*) FROM dist_lock; CHECKPOINT');
ok(renews_all(), 'it renews them again after a checkpoint');

Lease::Node::unhurt($node);
done_testing();
