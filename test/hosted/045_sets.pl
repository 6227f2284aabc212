# Calls for many leases: their limit, their tokens, and the queue in which they wait.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('sets', max_connections => 100, max_wal_senders => 10, wal_level => 'replica');
my ($look, @waiters) = map { Lease::Session->connect($node, user => 'tenant') } 0 .. 4;
sub take { my ($count) = @_; return "SELECT count(DISTINCT t) FROM unnest(lease_try_all(ARRAY(SELECT generate_series(1, $count)::text), 'many', '1 h')) t" }
sub error_of { my ($sql) = @_; return join ' ', @{ $look->send($sql)->answer }{qw(state message)} }

# PostgreSQL 19 has doubled the default of max_locks_per_transaction.
my $most = $look->must('SHOW max_locks_per_transaction') > 64 ? 15_616 : 10_000;
my $refusal = "53200 too many leases for one call (maximum is $most)";
is(error_of(take(20_000)), $refusal, 'lease_try_all refuses more names than the lock table holds');
is($look->must(q{SELECT pg_relation_size('dist_lock')}), 0, 'a refused lease_try_all writes no row');
is($look->query('BEGIN ISOLATION LEVEL REPEATABLE READ;' . take(10_000) . '; COMMIT'), 10_000, 'one call takes 10,000 leases with distinct tokens');
is($look->query(take(16_000)), 16_000, 'leases that the owner holds do not count for the limit');
is(error_of(q{SELECT lease_release_all('many')}), $refusal, 'lease_release_all refuses more leases than the lock table holds');
is($look->query(q{UPDATE dist_lock SET expiry = now(); SELECT lease_purge('0')}), 16_000, 'a purge has no such limit');

$look->must(q{SELECT lease_try_all('{a,b}', 'holder', '1 h')});
$_->send("CALL lease_acquire_all('{a,b}', '$_->{pid}', '1 us')") for @waiters;
ok(eventually($look, q{SELECT waiters = 4 FROM leases WHERE name = 'a'}), 'four calls wait for the first of two held leases');
$look->must(q{SELECT lease_release('a', 'holder')});
ok(eventually($look, q{SELECT waiters = 4 FROM leases WHERE name = 'b'}), 'all calls move to the queue of the lease that is still held');
is(scalar(grep { $look->must(q{SELECT lease_try('a', 'other', '1 us')}) eq 't' } 1 .. 50), 50, 'the released lease stays available meanwhile');
ok(eventually($look, q{SELECT count(*) = 3 FROM pg_stat_activity WHERE wait_event = 'advisory'}), 'all calls but the first sleep on a lock');
$look->must(q{SELECT lease_release('b', 'holder')});
like($_->got, qr/^\{\d+,\d+\}$/, 'a waiting call gets both leases after the second release') for @waiters;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
