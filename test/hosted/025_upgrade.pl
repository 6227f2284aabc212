# The script upgrades version 1.1 under load, with its leases, notes, rights, queue and fences.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue;
use Lease::Releases qw(need_sources);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources('1.1');
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('upgrade');
my $plain = slurp_file("$Lease::Hosted::top/sql/lease-hosted-plain.sql");
is(Lease::Hosted::script($node, 'postgres', 'remove-hosted') . Lease::Hosted::old_script($node, 'postgres', 'lease-hosted', '-U', 'tenant'),
	'', 'version 1.1 is installed');
$node->safe_psql('postgres', 'CREATE ROLE app; CREATE ROLE guest; CREATE ROLE backup LOGIN');
my ($owner, $fenced, $look) = map { Lease::Session->connect($node, user => 'tenant') } 1 .. 3;
my $token = $owner->must(q{CALL lease_acquire('held', 'a', '1 h')});
$owner->must(q{SELECT lease_set_note('held', 'a', 'a note'), lease_try('cooling', 'a', '1 h'), lease_release('cooling', 'a', '1 h');
	CREATE TABLE counted (count bigint PRIMARY KEY, token bigint);
	CREATE TRIGGER fenced BEFORE INSERT ON counted EXECUTE FUNCTION lease_fenced('counter');
	REVOKE ALL ON FUNCTION lease_try, lease_renew FROM PUBLIC; REVOKE ALL ON leases FROM PUBLIC;
	GRANT ALL ON FUNCTION lease_try, lease_renew, lease_break TO app; GRANT SELECT ON leases TO app;
	GRANT SELECT ON ALL TABLES IN SCHEMA public, lease_internal TO backup; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO guest});
my $newest = $owner->must('SELECT max(oid) FROM pg_proc');
my $state = qq{SELECT d::text, note FROM dist_lock d JOIN leases USING (name) WHERE name IN ('held', 'cooling') UNION ALL
	SELECT proname, proacl::text FROM pg_proc WHERE pronamespace = 'public'::regnamespace AND oid <= $newest UNION ALL
	SELECT relname, relacl::text FROM pg_class WHERE relname IN ('dist_lock', 'dist_lock_note', 'leases', 'gate') ORDER BY 1};
my $before = $owner->must($state);

is($owner->query("CREATE FUNCTION lease_period(interval, text, interval, timestamptz) RETURNS int RETURN 1; $plain"), '42710', 'an upgrade adopts no function that has the signature of a new one');
$fenced->must("BEGIN; SELECT lease_fence('held', $token)");
is($owner->query($plain), '55P03', 'an upgrade gives up while a fence of version 1.1 stays open');
is($owner->must(q{SELECT to_regproc('lease_renew_each')}), '', 'an upgrade that gave up has changed nothing');

my $load = Lease::Node::pgbench_start($node, '-U tenant -c 4', <<'SQL');
SELECT 1 / lease_try('own :client_id', 'a', '1 h')::int, 1 / cardinality(lease_try_all('{set :client_id}', 'a', '1 h'));
SELECT lease_try('counter', ':client_id', '1 h') AS is_held \gset
\if :is_held
SELECT lease_token('counter', ':client_id') AS token \gset
BEGIN;
SELECT lease_fence('counter', :token);
INSERT INTO counted SELECT count(*), :token FROM counted;
COMMIT;
SELECT 1 / lease_renew('counter', ':client_id', '1 h')::int;
SELECT 1 / lease_release('counter', ':client_id')::int;
\endif
SELECT 1 / lease_release('own :client_id', 'a')::int;
SQL
ok(eventually($look, 'SELECT count(*) > 10 FROM counted'), 'clients work in version 1.1');
$fenced->send("DO \$\$ BEGIN WHILE pg_backend_pid() <> ALL (pg_blocking_pids($owner->{pid})) LOOP PERFORM pg_sleep(0.01); END LOOP; END \$\$; COMMIT");
is($owner->send($plain)->answer->{message}, '', 'an upgrade under load waits for an open fence');
is($fenced->answer->{state}, '', 'the fenced transaction commits');
my $count = $look->must('SELECT count(*) FROM counted');
ok(eventually($look, "SELECT count(*) > $count + 30 FROM counted"), 'the clients go on after the upgrade');
Lease::Node::pgbench_stop($load, 'no call fails during the upgrade');
is($look->must('SELECT bool_and(rises) FROM (SELECT token > lag(token) OVER (ORDER BY count) AS rises FROM counted) c'), 't', 'tokens rise through the upgrade');
is($owner->must($state), $before, 'an upgrade keeps leases, notes and rights');
is($owner->query("SELECT lease_fence('held', $token), lease_release('held', 'a')"), '|t', 'a token of version 1.1 passes the new fence');

is($owner->must(q{SELECT r, has_function_privilege(r, 'lease_renew_each'::regproc, 'EXECUTE'), has_function_privilege(r, 'lease_try_once'::regproc, 'EXECUTE'),
	has_table_privilege(r, 'lease_runs', 'SELECT'), has_table_privilege(r, 'dist_lock_run', 'SELECT'), has_table_privilege(r, 'lease_internal.timeline', 'INSERT')
	FROM unnest('{app,guest}'::name[]) r}), "app|t|t|t|f|f\nguest|f|f|f|f|f", 'new objects open nothing that was closed');
command_ok([ 'pg_dump', '-U', 'backup', '-f', $node->basedir . '/dump', $node->connstr('postgres') ], 'a role that could dump version 1.1 dumps the new tables');
like(Lease::Hosted::old_script($node, 'postgres', $_, '-U', 'tenant'), qr/newer than this script.*status 3$/s, "$_ of version 1.1 refuses the upgraded installation")
  for qw(lease-hosted remove-hosted move-to-extension);

$node->safe_psql('postgres', 'CREATE DATABASE moved OWNER tenant');
Lease::Hosted::old_script($node, 'moved', 'lease-hosted', '-U', 'tenant');
$token = $node->safe_psql('moved', q{ALTER DATABASE moved OWNER TO app; CALL lease_acquire('held', 'a', '1 h')});
is(Lease::Hosted::script($node, 'moved', 'move-to-extension'), '', 'version 1.1 moves to the extension, although its owner may create nothing');
is($node->safe_psql('moved', q{SELECT lease_token('held', 'a'), has_schema_privilege('tenant', 'public', 'CREATE')}),
	"$token|f", 'the move keeps the leases of version 1.1, and the rights on the schema');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
