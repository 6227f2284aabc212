# With lease.recovery_grace, the keeper does not wait for a stalled standby, even if a lease's state changes just as the
# keeper locks its row. A row lock writes WAL, so abandoning one could make the commit synchronous.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Keeper;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('stalled', streaming => 1, autovacuum => 'off', 'lease.recovery_grace' => '2 h');
my ($look, $holder, $altering) = map { Lease::Session->connect($node) } 1 .. 3;
$look->must('CREATE INDEX pause ON dist_lock (takeovers)');
attached($holder, '1 h', 'job');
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

my $is_released = q{SELECT owner IS NULL FROM dist_lock WHERE name = 'job'};
eventually($look, sprintf "SELECT ($is_released) OR ($keeper_waits)", 'SyncRep');
is($look->must($is_released), 't', 'the keeper releases a lease whose session ended during a renewal');

Lease::Node::unhurt($node);
done_testing();
