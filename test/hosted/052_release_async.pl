# The libraries' release skips the flush and the synchronous standby only where that is harmless, and no other commit does.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('release_async', streaming => 1, autovacuum => 'off', bgwriter_lru_maxpages => 0, restart_after_crash => 'on');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; CREATE ROLE other LOGIN; CREATE TABLE written (n serial); GRANT ALL ON written, written_n_seq TO app');
my ($admin, $app);

sub reconnect
{
	($admin, $app) = (Lease::Session->connect($node), Lease::Session->connect($node, user => 'app'));
	return $admin->must('SET synchronous_commit = local');
}

sub acquire { return $app->must(q{SELECT lease_try('one', 'a', '1 min'), lease_try('two', 'a', '1 min')}) }
sub held { return $admin->must(q{SELECT string_agg(name, ' ' ORDER BY name) FROM dist_lock WHERE owner = 'a' AND name IN ('one', 'two')}) }
my ($alone, $batch) = map { "SELECT lease_internal.release_async('{one,two}', '{a,a}', NULL, $_)" } qw(false true);
my %modes = (alone => $alone, batch => $batch);

reconnect();
my $other = Lease::Session->connect($node, user => 'other');
for my $mode (sort keys %modes)
{
	acquire();
	is($other->query($modes{$mode}), '{0,0}', "$mode: another role releases nothing");
	$admin->must('REVOKE EXECUTE ON FUNCTION lease_release FROM PUBLIC');
	is($app->query($modes{$mode}), '42501', "$mode: it needs the privilege to call lease_release");
	$admin->must('GRANT EXECUTE ON FUNCTION lease_release TO PUBLIC');
	is($app->query($modes{$mode}), '{1,1}', "$mode: the holder releases both leases");
	is($app->query($modes{$mode}), '{0,0}', "$mode: they are no longer held");
}
acquire();
is($app->query(q{SELECT lease_internal.release_async('{one,two}', '{a,a}', ARRAY[1, lease_token('two', 'a')], false)}), '{0,1}', 'a token has to match');
for my $case ([ 'LOCK dist_lock', '{NULL,NULL}' ], [ q{SELECT lease_fence('two', lease_token('two', 'a'))}, '{1,NULL}' ])
{
	my ($obstacle, $results) = @$case;
	acquire();
	$admin->must("BEGIN; $obstacle");
	is($app->query($alone), '55P03', "a release does not wait for $obstacle");
	is(held(), 'one two', 'and releases nothing');
	is($app->query($batch), $results, 'a batch skips what is locked');
	$admin->must('COMMIT');
}

# Each of these follows an asynchronous release in the same session. Its query is true if the write is there.
my @durable = (
	[ 'an acquisition', q{SELECT lease_try('job', 'a', '1 min')}, q{SELECT owner = 'a' FROM dist_lock WHERE name = 'job'} ],
	[ 'a renewal', q{SELECT lease_renew('job', 'a', '1 h')}, q{SELECT ttl = '1 h' FROM dist_lock WHERE name = 'job'} ],
	[ 'the start of a run', q{SELECT lease_run_start('job', 'a', 'key')}, q{SELECT state = 'running' FROM lease_runs} ],
	[ 'the end of a run', q{SELECT lease_run_finish('job', lease_token('job', 'a'))}, 'SELECT succeeded FROM dist_lock_run' ],
	[ 'a hand-over', q{SELECT lease_hand_over('job', 'a', 'b')}, q{SELECT owner = 'b' FROM dist_lock WHERE name = 'job'} ],
	[ 'a release with keep', q{SELECT lease_release('job', 'b', '1 d')}, q{SELECT state = 'cooling' FROM leases WHERE name = 'job'} ],
	[ q{the application's write}, 'INSERT INTO written DEFAULT VALUES', 'SELECT count(*) = 1 FROM written' ]);

# Only a commit itself can flush these statements, because the WAL writer is stopped.
sub crash_after
{
	my (@statements) = @_;
	acquire();
	my $wal_writer = Lease::Node::stop_wal_writer($node);
	$app->must($_) for @statements;
	Lease::Node::crash_backend($node, $wal_writer);
	return reconnect();
}

for my $mode (sort keys %modes)
{
	crash_after($modes{$mode});
	is(held(), 'one two', "$mode: a crash undoes the release, so it was not flushed");
}
for my $case (@durable)
{
	my ($what, $statement, $is_there) = @$case;
	crash_after($alone, $statement);
	is($admin->must($is_there), 't', "$what survives a crash");
}

$admin->must('TRUNCATE dist_lock, dist_lock_run');
my $standby = Lease::Node::standby_of($node, 'standby', synchronous => 1);
my $receiver = $standby->safe_psql('postgres', 'SELECT pid FROM pg_stat_wal_receiver');

# Sends a statement while the standby is paused, and returns t if the commit waits for it.
sub waits_for_standby
{
	my ($statement) = @_;
	my $since = $admin->must('SELECT now()');
	my $activity = "FROM pg_stat_activity WHERE pid = $app->{pid}";
	kill STOP => $receiver;
	$app->send($statement);
	eventually($admin, "SELECT query_start > '$since' AND (wait_event = 'SyncRep' OR state = 'idle') $activity");
	my $waits = $admin->must("SELECT wait_event IS NOT DISTINCT FROM 'SyncRep' $activity");
	kill CONT => $receiver;
	return $app->answer->{state} || $waits;
}

$admin->must('CHECKPOINT');    # Commits wait only after the checkpointer has read the new settings.
for my $case (@durable)
{
	acquire();
	$app->must($alone);
	is(waits_for_standby($case->[1]), 't', "$case->[0] waits for the standby");
}
for my $call (q{lease_release('one', 'a')}, q{lease_release_nowait('one', 'a')}, q{lease_release_each('{one}', '{a}', '{NULL}')}, q{lease_release_all('a')})
{
	acquire();
	is(waits_for_standby("SELECT $call"), 't', "$call waits for the standby");
}

$admin->must(q{CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'});
for my $mode (sort keys %modes)
{
	my $release = $modes{$mode};
	acquire();
	is(waits_for_standby($release), 'f', "$mode: the release does not wait for the standby");
	for my $before ('INSERT INTO written DEFAULT VALUES', 'SET LOCAL synchronous_commit = remote_apply')
	{
		acquire();
		is(waits_for_standby("$before; $release"), 't', "$mode: it waits after $before");
	}
	for my $change (q{expiry = now() + '2 min'}, q{ttl = '2 min'})    # The second is all that a concurrent renewal leaves to see.
	{
		acquire();
		$admin->must("UPDATE dist_lock SET $change WHERE name = 'two'");
		is(waits_for_standby($release), 't', "$mode: it waits if one lease has $change");
	}
	acquire();
	$admin->must(q{UPDATE dist_lock SET ttl = '1 h', renewed_at = expiry - interval '1 h'});
	is(waits_for_standby($release), 'f', "$mode: it does not wait in the last minute of a long TTL");
	for my $case ([ TRIGGER => 'AFTER UPDATE ON dist_lock EXECUTE FUNCTION audit()' ], [ RULE => 'AS ON DELETE TO dist_lock DO ALSO NOTIFY audit' ])
	{
		acquire();
		$admin->must("CREATE $case->[0] audit $case->[1]");
		is(waits_for_standby($release), 't', "$mode: it waits if dist_lock has a $case->[0]");
		$admin->must($_) for "DROP $case->[0] audit ON dist_lock", 'VACUUM dist_lock';
	}
}

Lease::Node::unhurt($standby);
$_->stop for $standby, $node;
done_testing();
