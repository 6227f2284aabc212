# The promises hold as on a hosted service: for a role without special rights, behind a pooler that ends its server
# connections, and after a crash, a change of the clock and a failover.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

$ENV{HOSTED} = 1;
my $node = Lease::Node::make('service', streaming => 1, max_connections => 50, shared_buffers => '32MB', synchronous_commit => 'off');
sub sql { return Lease::Session->connect($node, user => 'tenant')->must($_[0]) }
sub next_token { return $_[0]->safe_psql('postgres', q{CALL lease_acquire('rising', 'a', '1 us')}) }

SKIP:
{
	skip 'pgbouncer is not installed', 5 if system 'command -v pgbouncer >/dev/null';
	my $pooler = Lease::Pooler->start($node, transaction => 10, user => 'tenant', settings => 'server_lifetime = 1');
	my $pooled = { PGPORT => $pooler->port, PGDATABASE => 'transaction' };
	my ($status, $out, $err) = Lease::Ctl::run($node, 'doctor', '--conformance', $pooled);
	is(scalar(() = $out =~ /^ok /mg), 9, 'doctor --conformance: each promise holds behind the pooler') or diag($out, $err);

	my $dir = PostgreSQL::Test::Utils::tempdir();
	my @runs = map { Lease::Ctl::start($node, qw(run job --ttl 9s --wait forever --note here sh -c), "mkdir $dir/alone && until [ -e $dir/end ]; do sleep 0.1; done && rmdir $dir/alone", $pooled) } 1 .. 3;
	$node->poll_query_until('postgres', q{SELECT waiters = 2 AND note = 'here' FROM leases WHERE name = 'job'}) or die 'the jobs do not wait';
	for (1, 2)
	{
		sql(q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'tenant' AND pid <> pg_backend_pid()});
		my $ended = sql('SELECT now()');
		$node->poll_query_until('postgres', "SELECT renewed_at > '$ended' AND waiters = 2 FROM leases WHERE name = 'job'") or die 'the jobs do not return';
	}
	append_to_file("$dir/end", '');
	is($_->status(90), 0, 'a job runs alone, although its connections end') or diag($_->err) for @runs;
	is(sql(q{SELECT grants, takeovers FROM leases WHERE name = 'job'}), '3|0', 'each in one tenure');
	$pooler->stop;
}

# Holders count in a fenced transaction, without a lock on the counter. Many of them outlast their ttl, while other
# sessions break and purge the leases. A late write would lose a count, or come after that of a larger token.
sql(<<'SQL');
CREATE TABLE counted (lease text, count bigint, token bigint);
CREATE INDEX ON counted (lease, count);
CREATE PROCEDURE work(name text, me text, way integer) LANGUAGE plpgsql AS $$
DECLARE
	token bigint;
	seen bigint;
BEGIN
	CASE way % 7
		WHEN 0 THEN PERFORM lease_break(name);
		WHEN 1 THEN PERFORM lease_purge('0');
		WHEN 2 THEN PERFORM lease_try_all('{1,2}', me, '20 ms');
		WHEN 3 THEN CALL lease_acquire(name, me, '20 ms', '10 ms', token);
		ELSE PERFORM lease_try(name, me, '20 ms');
	END CASE;
	token := lease_token(name, me);
	COMMIT;
	IF way % 2 = 0 THEN
		COMMIT;
		SET TRANSACTION ISOLATION LEVEL REPEATABLE READ;
	END IF;
	IF token IS NOT NULL THEN
		BEGIN
			PERFORM pg_sleep(way % 3 * 0.001), lease_fence(name, token);
			seen := (SELECT coalesce(max(count), 0) FROM counted WHERE lease = name);
			PERFORM pg_sleep(way % 5 * 0.006);
			INSERT INTO counted VALUES (name, seen + 1, token);
		EXCEPTION WHEN SQLSTATE 'LEASE' OR serialization_failure THEN
		END;
		COMMIT;
		PERFORM lease_release(name, me);
	END IF;
END $$;
SQL
Lease::Node::pgbench_ok($node, sprintf('-U tenant -c 8 -T %d --random-seed %d', $ENV{MINUTES} ? 60 * $ENV{MINUTES} : 10, $ENV{SEED} // 1), 'eight clients compete',
	"\\set name random(1, 4)\n\\set way random(0, 209)\nCALL work(':name', ':client_id', :way);\n");
my ($writes, $wrong) = split /\|/, sql(q{SELECT count(*), count(*) FILTER (WHERE wrong) FROM (SELECT count <> row_number() OVER w OR token < lag(token) OVER w AS wrong
	FROM counted WINDOW w AS (PARTITION BY lease ORDER BY count)) c});
cmp_ok($writes, '>', 20, 'and write');
is($wrong, 0, "none of $writes writes is late or lost");
diag("$writes fenced writes") if $ENV{MINUTES};

# After a crash, the clock of the server is set back by one hour: see test/chaos/preload/clock.cpp.
my $token = next_token($node);
sql(q{SELECT lease_purge('0')});
sql(q{SELECT lease_try('durable', 'a', '1 h')});
$node->stop('immediate');
{
	local $ENV{CHAOS_SHARED} = $node->basedir . '/offset';
	local $ENV{LD_PRELOAD} = "$FindBin::Bin/../../build/chaos/clock.so";
	append_to_file($ENV{CHAOS_SHARED}, pack 'q', 0);
	$node->start;
	open my $file, '+<:raw', $ENV{CHAOS_SHARED} or die $!;
	syswrite $file, pack 'q', -3_600_000_000 or die $!;
}
is(sql(q{SELECT state, remaining > '90 min' FROM leases WHERE name = 'durable'}), 'held|t', 'a grant survives a crash, also with synchronous_commit = off');
is(next_token($node), $token + 1, 'tokens rise after a purge, although the clock was set back');
sql('DELETE FROM dist_lock');
is(next_token($node), $token + 2, 'and after a DELETE');
$node->stop;
$node->start;

$node->safe_psql('postgres', q{CALL lease_internal.configure('failover_grace', '1 s')});
my $standby = Lease::Node::standby_of($node, 'standby');
is($standby->safe_psql('postgres', 'SELECT name, waiters FROM leases'), 'rising|0', 'a standby shows the leases');
is((Lease::Node::answer($standby, $_))[1], '25006', "and refuses $_") for q{SELECT lease_try('a', 'a', '1 h')}, q{CALL lease_acquire('a', 'a', '1 h')}, q{CALL lease_watch('a', 1)};
Lease::Node::cut_off($node, $standby);
$token = next_token($node) for 1 .. 3;
$standby->promote;
Lease::Node::await_grants($standby);
cmp_ok(next_token($standby), '>', $token, 'tokens rise after a failover that loses grants');
$standby->stop;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
