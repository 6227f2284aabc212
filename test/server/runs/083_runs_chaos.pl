# Five nodes run a job once in each second, in all isolation levels and through pgbouncer. Meanwhile nodes are killed
# and paused, and the server crashes. MINUTES sets the duration, and SEED repeats the choice of the faults.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use IPC::Cmd qw(can_run);
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use POSIX ();
use Test::More;
use Time::HiRes qw(sleep time);

my $seed = $ENV{SEED} // 1;
my $ttl = 0.2;
my $attempts = 3;
my @levels = ('READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE');
srand $seed;

local $ENV{PATH} = "$ENV{PATH}:/usr/sbin";
plan skip_all => 'pgbouncer is not installed' if !can_run('pgbouncer');
my $server = Lease::Node::make('runs_chaos', synchronous_commit => 'off', restart_after_crash => 'on');
my $pooler = Lease::Pooler->start($server, transaction => 3, settings => 'server_login_retry = 0.1');
sub sql { my ($query) = @_; return $server->safe_psql('postgres', $query) }
sql('CREATE TABLE effect (key text, token bigint)');

# Each node notes its starts outside the database, where a crash cannot undo them.
my $starts = $server->basedir . '/starts';

sub attempt
{
	my ($session, $owner) = @_;
	my $begin = "BEGIN ISOLATION LEVEL $levels[rand @levels]";
	my $key = $session->must(q{SELECT lease_period('1 s')});
	my $token = $session->must("$begin; SELECT lease_try_once('job', '$owner', '$ttl s', '$key', $attempts); COMMIT") or return;
	PostgreSQL::Test::Utils::append_to_file($starts, "$key\n");
	sleep 2 * $ttl if rand() < 0.3;
	if (rand() < 0.2) { $session->must("SELECT lease_run_finish('job', $token, false)") }
	else
	{
		$session->must("$begin; INSERT INTO effect VALUES ('$key', $token); SELECT lease_run_finish('job', $token)");
		sleep 2 * $ttl if rand() < 0.2;
		$session->must('COMMIT');
	}
	return $session->must("SELECT lease_release('job', '$owner')");
}

sub start_node
{
	my ($number) = @_;
	my ($own_seed, $parent, $round, $session) = (int rand 2**31, $$, 0);
	my $pid = fork // die "fork: $!";
	return $pid if $pid;
	srand $own_seed;
	local $SIG{__DIE__} = 'DEFAULT';
	while (getppid == $parent)
	{
		eval {
			$session //= Lease::Session->connect($number % 2 ? $pooler : $server);
			attempt($session, "$$-" . $round++);
			1;
		} or undef $session;
		sleep rand 0.1;
	}
	return POSIX::_exit(0);
}

sub kill_node { my ($pid) = @_; kill KILL => $pid; return waitpid $pid, 0 }

# Runs the nodes and disturbs them until $done returns true.
sub play
{
	my ($done) = @_;
	my @nodes = map { start_node($_) } 0 .. 4;
	for (my $round = 1; !$done->(); $round++)
	{
		my $victim = int rand @nodes;
		kill STOP => $nodes[$victim];
		sleep rand 3 * $ttl;
		if (rand() < 0.5) { kill CONT => $nodes[$victim] }
		else { kill_node($nodes[$victim]); $nodes[$victim] = start_node($victim) }
		Lease::Node::crash_backend($server, sql(q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'})) if $round % 12 == 0;
	}
	kill_node($_) for @nodes;
	return;
}

sub doubles { return sql('SELECT key FROM effect GROUP BY key HAVING count(*) > 1') }

my $end = time + 60 * ($ENV{MINUTES} // 0);
play(sub { time > $end && sql(q{SELECT count(*) FILTER (WHERE state = 'succeeded') >= 8 AND max(attempt) > 1 FROM lease_runs}) eq 't' });
diag("seed $seed: " . sql(q{SELECT string_agg(n, ', ') FROM (SELECT count(*) || ' ' || state FROM lease_runs GROUP BY state) AS s (n)}));
is(doubles(), '', 'no key has two committed effects');
is(sql(q{SELECT * FROM effect AS e FULL JOIN (SELECT key, token FROM lease_runs WHERE state = 'succeeded') AS r USING (key, token)
         WHERE e.key IS NULL OR r.key IS NULL}), '', 'each success has an effect, and each effect has a success');
my %started;
$started{$_}++ for split /\n/, PostgreSQL::Test::Utils::slurp_file($starts);
is_deeply([ grep { $started{$_} > $attempts } keys %started ], [], 'no key starts more often than its attempts allow');

sql(q{CREATE OR REPLACE FUNCTION lease_run_finish(name text, token bigint, succeeded boolean DEFAULT true, detail text DEFAULT NULL)
      RETURNS void LANGUAGE sql AS 'UPDATE dist_lock_run SET succeeded = $3 WHERE (name, token) = ($1, $2)'});
$end = time + 180;
play(sub { doubles() ne '' || time > $end });
isnt(doubles(), '', 'a planted finish without the fence gives a key two effects');

$pooler->stop;
Lease::Node::unhurt($server, killed => 1);
$server->stop;
done_testing();
