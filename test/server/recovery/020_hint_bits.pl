# With data checksums or wal_log_hints, a lookup writes WAL for the first hint bit on a page after a checkpoint. That WAL
# must not make a batch wait for a synchronous standby, but user data must.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('hint_bits', streaming => 1, autovacuum => 'off', wal_log_hints => 'off', 'lease.recovery_grace' => '2 h');
if ($node->safe_psql('postgres', 'SHOW data_checksums') eq 'off')
{
	$node->stop;
	$node->command_ok([ 'pg_checksums', '--enable', '--no-sync', $node->data_dir ], 'data checksums are enabled');
	$node->start;
}
my $look = Lease::Session->connect($node, synchronous_commit => 'local');
my $holder = Lease::Session->connect($node);

my $names = $look->must(q{SELECT quote_literal(ARRAY(SELECT 'job' || generate_series(1, 100)))});
my ($owners, $ttls, $tokens, $keeps) = map { "array_fill($_, '{100}')" } q{text 'a'}, q{interval '1 h'}, 'NULL::bigint', 'NULL::interval';
my $acquire = "SELECT 0 < ALL (lease_try_each($names, $owners, $ttls))";
my $renew = "SELECT true = ALL (lease_renew_each($names, $owners, $ttls, $tokens))";
my $release = "SELECT 1 = ALL (lease_release_each($names, $owners, $keeps))";
my $insert = 'INSERT INTO work VALUES (1)';
$look->must('CREATE TABLE work (n integer)');
$holder->must($_) for $acquire, $renew, $release;

$node->append_conf('postgresql.conf', "synchronous_standby_names = 'nobody'");
$node->reload;

# Runs the statements in one transaction, after a checkpoint. Returns true if the commit waits for the standby.
sub waits_for_standby
{
	my (@statements) = @_;
	$look->must('CHECKPOINT');
	$holder->must('BEGIN');
	$holder->must($_) ne 'f' or die "refused: $_" for @statements;
	$holder->send('COMMIT');
	my $backend = "FROM pg_stat_activity WHERE pid = $holder->{pid}";
	eventually($look, "SELECT state = 'idle' OR wait_event = 'SyncRep' $backend") or die 'the commit neither ends nor waits';
	my $waits = $look->must("SELECT pg_cancel_backend(pid) $backend AND wait_event = 'SyncRep'");
	$holder->answer;
	return $waits;
}

eventually($look, q{SELECT current_setting('synchronous_standby_names') = 'nobody'}) or die 'no reload';
ok(waits_for_standby($insert), 'user data waits for the missing standby');
ok(!waits_for_standby($acquire), 'lease_try_each does not wait');
ok(!waits_for_standby($renew), 'lease_renew_each does not wait');
ok(!waits_for_standby($release), 'lease_release_each does not wait');
ok(!waits_for_standby("SELECT lease_try_all($names, 'a', '1 h') IS NOT NULL"), 'lease_try_all does not wait');
ok(!waits_for_standby(map { "SELECT lease_renew('job$_', 'a', '1 h')" } 1 .. 100), 'single renewals in one transaction do not wait');

my $lookup = q{SELECT lease_token('job1', 'a') IS NOT NULL};
ok(waits_for_standby($insert, $renew), 'user data before a batch waits');
ok(waits_for_standby($renew, $insert), 'user data after a batch waits');
ok(waits_for_standby($renew, $insert, $lookup), 'user data between a batch and a lookup waits');
ok(waits_for_standby($renew, $insert, $release), 'user data between two batches waits');

Lease::Node::unhurt($node);
done_testing();
