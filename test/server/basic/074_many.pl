# Calls with very many leases, on a server with the default lock table. They harm no other session, and wait for none.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('many', max_connections => 100, max_wal_senders => 10, wal_level => 'replica', autovacuum => 'off');
my ($look, $other, $waiter) = map { Lease::Session->connect($node) } 1 .. 3;
sub names { my ($from, $to) = @_; return q('{) . join(',', $from .. $to) . q(}') }

for my $call ('SELECT lease_try_all', 'CALL lease_acquire_all')
{
	my $answer = $look->send("$call(" . names(1, 20_000) . q{, 'me', '1 h')})->answer;
	like("$answer->{state} $answer->{message}", qr/^53200 .*maximum is \d{5}/, "$call refuses 20,000 names, and names the limit");
}
is($look->must(q{SELECT pg_relation_size('dist_lock')}), 0, 'a refused call has written no row');

for my $from (1, 10_001)
{
	$look->must('BEGIN ISOLATION LEVEL REPEATABLE READ');
	is($look->must('SELECT cardinality(lease_try_all(' . names($from, $from + 9999) . q{, 'me', '1 h'))}), 10_000, "10,000 names from $from are granted");
	is($other->query('CREATE TABLE unrelated (v text PRIMARY KEY); DROP TABLE unrelated'), '', 'other sessions get locks beside 10,000 grants');
	$look->must('COMMIT');
}
is($look->must('SELECT cardinality(lease_try_all(' . names(1, 20_001) . q{, 'me', '1 h'))}), 20_001, 'leases that the owner holds do not count');
is($look->query(q{SELECT lease_release_all('me')}), '53200', 'lease_release_all refuses 20,000 leases');
is($look->must(q{SELECT count(*) FROM dist_lock WHERE age(xmax) < age(xmin)}), 0, 'a refused release has touched no row');

waiting($look, $waiter, q{CALL lease_acquire('7', 'you', '1 h')});
is($other->must(q{BEGIN; SELECT waiters FROM leases WHERE name IN ('7', '8') ORDER BY name; SELECT pg_stat_get_xact_tuples_returned('dist_lock'::regclass)}),
	"1\n0\n0", 'the view counts the waiters of a lease without a scan of the table');

$other->must(q{SELECT lease_renew('1', 'me', '1 h'), lease_fence('2', lease_token('2', 'me')); SELECT FROM dist_lock WHERE name = '3' FOR SHARE});
my $renewal = q{SELECT lease_renew_each('{1,2,3,4}', '{me,me,me,me}', '{1 h,1 h,1 h,1 h}', '{NULL,NULL,NULL,NULL}')};
is($look->must($renewal), '{NULL,t,NULL,t}', 'lease_renew_each skips locked rows, and renews a fenced lease');
is($look->query("SELECT lease_release_nowait('$_', 'me')"), '55P03', "lease_release_nowait gives up at the lock of lease $_") for 1 .. 3;
$other->must('COMMIT');
is($look->must($renewal), '{t,t,t,t}', 'lease_renew_each renews rows that are no longer locked');
is($look->must(q{SELECT lease_release_nowait('2', 'me', '1 h'); SELECT state, current_setting('lock_timeout') FROM leases WHERE name = '2'}),
	"t\ncooling|0", 'lease_release_nowait releases with keep, and leaves lock_timeout as it is');

# Sorting millions of names takes seconds. lease_try_all checks the owner just after the sort, so the error shows
# whether the sort has noticed the cancel request.
is($look->query(q{SELECT lease_try_all('{b,a}', '', '1 h')}), '22023', 'an empty owner is refused');
is($look->query(q{SELECT lease_try_all('{b,a}', CASE WHEN pg_cancel_backend(pg_backend_pid()) THEN '' END, '1 h')}),
	'57014', 'the sort of the names can be cancelled');

# PostgreSQL 19 has doubled this default, because its lock table cannot grow. An upgrade may keep the old value.
if ($look->must('SHOW server_version_num') >= 190_000)
{
	$node->append_conf('postgresql.conf', 'max_locks_per_transaction = 64');
	$node->restart;
	$node->safe_psql('postgres', 'CREATE DATABASE hosted');
	Lease::Hosted::install($node, 'hosted');
	like(Lease::Session->connect($node, database => $_)->send('SELECT lease_try_all(' . names(30_001, 40_000) . q{, 'me', '1 h')})->answer->{message},
		qr/^too many leases/, "$_: a call that exceeds a lock table of fixed size is refused before it fills the table")
	  for qw(postgres hosted);
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
