# A call neither crashes nor skips a trigger if the server rebuilds its cache entry for dist_lock in the meantime.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('invalidation', autovacuum => 'off');
my ($admin, $look) = map { Lease::Session->connect($node) } 1 .. 2;
$admin->must(q{
	SELECT lease_try('job ' || n, 'me', '1 h') FROM generate_series(0, 3) AS n;
	CREATE TABLE referring (name text REFERENCES dist_lock);
	CREATE TABLE audit (name text);
	CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audit VALUES (NEW.name); RETURN NULL; END';
	CREATE TRIGGER audit AFTER UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION audit()});

# The renewal waits for an index while it looks for the table's keys, and receives the invalidation of the GRANT there.
my $holder = Lease::Session->connect($node);
$holder->must(q{SELECT lease_token('job 0', 'me')});
$admin->must('BEGIN; ALTER INDEX dist_lock_session SET TABLESPACE pg_default; GRANT SELECT ON dist_lock TO pg_monitor');
waiting($look, $holder, q{SELECT lease_renew('job 0', 'me', '1 h')});
$admin->must('COMMIT');
is($holder->got, 't', 'a renewal survives an invalidation');
is($admin->query('DELETE FROM audit RETURNING name'), 'job 0', 'its trigger fires');

my $cancelled = Lease::Session->connect($node);
$admin->must('BEGIN; ALTER INDEX dist_lock_session SET TABLESPACE pg_default');
is($cancelled->query(q{SET LOCAL lock_timeout = '1ms'; SELECT lease_token('job 0', 'me')}), '55P03', 'a first call times out while it looks for the index');
$admin->must('ROLLBACK');
is($cancelled->query(q{BEGIN; SELECT lease_attach('job 0', 'me'); ROLLBACK}), 't', 'the next call finds that index');

sub renew_during_vacuum
{
	my ($setup) = @_;
	my $vacuum = Lease::Node::pgbench_start($node, '-c 1', 'VACUUM ANALYZE dist_lock; GRANT SELECT ON dist_lock TO pg_monitor;');
	Lease::Node::pgbench_ok($node, '-c 4 -t 2000', "four sessions renew during VACUUM, $setup", q{SELECT 1 / lease_renew('job ' || :client_id, 'me', '1 h')::int});
	return Lease::Node::pgbench_stop($vacuum, "VACUUM goes on, $setup");
}

renew_during_vacuum('with a foreign key and a trigger');
is($admin->query('SELECT count(*) FROM audit'), 8000, 'the trigger fires for each renewal');
$admin->must('DROP TRIGGER audit ON dist_lock');
renew_during_vacuum('with only the foreign key');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
