# The keeper retries at the right intervals, and uses no more memory meanwhile.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Keeper;
use PostgreSQL::Test::Utils;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('rounds');
my ($look, $one, $busy) = map { Lease::Session->connect($node) } 1 .. 3;

# Returns the private memory of the process in kilobytes.
sub memory
{
	my ($pid) = @_;
	return slurp_file("/proc/$pid/status") =~ /^VmData:\s+(\d+)/m ? $1 : die 'no VmData';
}

# An open transaction has attached a lease, and no other lease is attached.
$one->must(q{BEGIN; SELECT lease_try('open', 'me', '1 h'), lease_attach('open', 'me')});
sleep 2.1;
cmp_ok(rounds_in($look, 1), '<', 4, 'an open transaction keeps the keeper there, but does not keep it busy');
ok(!gone($look, 0), 'the keeper is still there');
$one->must('COMMIT');
$one->must(q{SELECT lease_release('open', 'me')});

# A thousand leases are due for renewal, and another session has locked their rows.
is($one->must(q{SELECT count(*) FROM generate_series(1, 1000) n WHERE lease_try('locked ' || n, 'me', '1 h') AND lease_attach('locked ' || n, 'me')}),
	1000, 'a thousand are attached');
$busy->must(q{BEGIN; SELECT count(*) FROM (SELECT FROM dist_lock WHERE name <> 'locked 1' FOR UPDATE) l});
$busy->must(q{SAVEPOINT s; SELECT FROM dist_lock WHERE name = 'locked 1' FOR UPDATE});
$clock->advance(1800);
run_round($look);
my $keeper = keeper($look);
my $before = memory($keeper);
# The rate is the subject here: 20 rounds a second for locked rows, against one in two seconds otherwise.
cmp_ok(rounds_in($look, 1), '>', 5, 'the keeper tries again and again to renew what is locked');
cmp_ok(memory($keeper) - $before, '<', 500, 'which takes no memory');
$busy->must('ROLLBACK TO s');
ok(eventually($look, q{SELECT remaining > '50 min' FROM leases WHERE name = 'locked 1'}, 10), 'it renews a row that is no longer locked');
$one->must(q{SELECT lease_release('locked 1', 'me')});
$clock->advance(1800);
ok(eventually($look, q{SELECT count(*) = 0 FROM leases WHERE state = 'held'}, 10), 'they run out, still locked');
run_round($look);
cmp_ok(rounds_in($look, 1), '<', 4, 'to unbind them is no matter of haste');
$busy->must('COMMIT');
ok(eventually($look, 'SELECT count(*) = 0 FROM dist_lock WHERE session_pid IS NOT NULL', 5), 'and succeeds when the rows are no longer locked');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
