# What differs from the extension inside transactions: new names, failed tries, purges, fences and old snapshots.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use Test::More;

$ENV{HOSTED} = 1;
my $node = Lease::Node::make('transactions');
my ($one, $two, $look) = map { Lease::Session->connect($node, user => 'tenant') } 1 .. 3;
sub take { my ($name, $ttl) = @_; return $look->must(sprintf q{CALL lease_acquire('%s', 'a', '%s')}, $name, $ttl // '1 h') }
sub is_blocked { return eventually($look, "SELECT pg_blocking_pids($_[0]{pid}) <> '{}'") }

$one->must(q{BEGIN; SELECT lease_try('new', 'a', '1 h')});
my $answer = $two->send(q{SELECT lease_try('new', 'b', '1 h'), current_setting('lock_timeout')})->answer;
is_deeply($answer->{rows}, [ [ 'f', '0' ] ], 'a try fails beside the uncommitted first grant of a name');
is($two->must(q{SELECT lease_try('new', 'b', '1 h'), pg_current_xact_id_if_assigned()}), 'f|', 'such a try takes no transaction ID');
is($two->must(q{SELECT lease_try_all('{first,new}', 'b', '1 h'), lease_token('first', 'b'), lease_try_any('{new,other}', 'b', '1 h')}), '||other', 'and so do the calls for several leases');
is($look->must('SELECT name, pid, kind FROM lease_waiters'), "|$one->{pid}|busy", 'lease_waiters shows the transaction, without the name');
$one->must('ROLLBACK');
is($two->must(q{SELECT lease_try('new', 'b', '1 h')}), 't', 'the name is available after the rollback');

$one->must('BEGIN; LOCK TABLE lease_internal.gate IN SHARE MODE');
is($two->query(q{SET LOCAL lock_timeout = '200ms'; SELECT lease_try('slow', 'b', '1 h')}), '55P03', 'lock_timeout limits other waits');
is($two->query(q{SET LOCAL lock_timeout = '200ms'; DO $$ BEGIN PERFORM (1,2), lease_try('slow', 'b', '1 h'); END $$}), '55P03', 'also if the statement looks like a TID');
ok(is_blocked($two->send(q{SELECT lease_try('slow', 'b', '1 h')})) && !$two->done(0.5), 'a wait for another lock');
$one->must('COMMIT');
is($two->got, 't', 'does not make the try fail');

is($one->must(q{BEGIN; SELECT lease_try('new', 'a', '1 h'), pg_current_xact_id_if_assigned()}), 'f|', 'a failed try takes no transaction ID');
is($look->must("SELECT DISTINCT mode FROM pg_locks WHERE pid = $one->{pid} AND locktype <> 'virtualxid'"), 'AccessShareLock', 'and keeps only the locks of a SELECT');
$one->must('COMMIT');

for my $end ('COMMIT', 'ROLLBACK')
{
	take("purged $end", '1 us');
	is($one->must(q{BEGIN; SELECT lease_purge('0')}), 1, 'a purge is open');
	is($two->must("SELECT lease_try('purged $end', 'b', '1 h')"), 'f', 'a try gives up');
	# The try waits for only a second. So the server itself ends the purge as soon as it sees that wait.
	$one->send("DO \$\$ BEGIN WHILE pg_blocking_pids($two->{pid}) = '{}' LOOP PERFORM pg_sleep(0.001); END LOOP; END \$\$; $end");
	$two->send("SELECT lease_try('purged $end', 'b', '1 h')");
	$one->answer;
	is($two->got, 't', "or gets the lease after the $end");
}
$look->must(q{TRUNCATE dist_lock; SELECT lease_purge('0')});
is($look->must('SELECT count(*) FROM lease_internal.gate'), 0, 'a purge deletes the gates of deleted rows');

my $token = take('fenced');
$look->must(q{CREATE TABLE work (); CREATE TRIGGER fenced BEFORE INSERT ON work EXECUTE FUNCTION lease_fenced('fenced')});
is($one->query("BEGIN READ ONLY; SELECT lease_fence('fenced', $token), pg_current_xact_id_if_assigned()"), '|', 'a fence works in a read-only transaction, and takes no transaction ID');
$one->must("ROLLBACK; BEGIN; SELECT lease_fence('fenced', $token)");
my $events = $one->must('SHOW lease_internal.events');
is($look->must('SELECT pid, kind FROM lease_waiters'), "$one->{pid}|fence", 'lease_waiters shows a fence');
is($look->must(q{SELECT lease_renew('fenced', 'a', '1 us'), lease_purge('0'), lease_try('fenced', 'b', '1 h')}), 't|0|f', 'a purge skips an expired lease with an open fence');
$one->must('INSERT INTO work DEFAULT VALUES; COMMIT');
is($one->query("SET lease_internal.events = '$events'; INSERT INTO work DEFAULT VALUES"), 'LEASE', 'a copy of the setting is no fence');

# What a transaction gets if the lease changes after its snapshot. NAME and TOKEN stand for the lease and its last token.
my %change = (
	renewal => q{lease_renew(NAME, 'a', '1 h')},
	release => q{lease_renew(NAME, 'a', '1 h'), lease_fence(NAME, TOKEN), lease_release(NAME, 'a')},
	purge => q{lease_release(NAME, 'a'), lease_purge('0')},
	'next tenure' => q{lease_hand_over(NAME, 'a', 'b')});
my $count = 0;
for my $level ('REPEATABLE READ', 'SERIALIZABLE')
{
	for ([ 'renewal', 'SELECT lease_fence(NAME, TOKEN)', '' ],
		[ 'release', 'SELECT lease_fence(NAME, TOKEN)', '40001' ],
		[ 'next tenure', 'SELECT lease_fence(NAME, TOKEN)', '40001' ],
		[ 'renewal', q{SELECT lease_renew(NAME, 'a', '1 h')}, '40001' ],
		[ 'next tenure', q{SELECT lease_renew(NAME, 'b', '1 h')}, '40001' ],
		[ 'next tenure', q{SELECT lease_release(NAME, 'b')}, '40001' ],
		[ 'next tenure', q{SELECT lease_try(NAME, 'a', '1 h')}, '40001' ],
		[ 'release', q{CALL lease_acquire(NAME, 'b', '1 h')}, '40001' ],
		[ 'purge', q{CALL lease_acquire(NAME, 'b', '1 h')}, '40001' ],
		[ 'release', 'CALL lease_watch(NAME, TOKEN)', '40001' ],
		[ 'release', q{SELECT lease_try(NAME, 'b', '1 h'), lease_token(NAME, 'a') = TOKEN}, 'f|t' ])
	{
		my ($event, $call, $result) = @$_;
		my $name = 'old ' . ++$count;
		my $filled = sub { $_[0] =~ s/NAME/'$name'/gr =~ s/TOKEN/$look->must("SELECT token FROM leases WHERE name = '$name'")/ger };
		take($name);
		$one->must("BEGIN ISOLATION LEVEL $level; SELECT");
		$two->must($filled->("SELECT $change{$event}"));
		is($one->query($filled->($call)), $result, "$level, after a $event: $call");
		$one->must('ROLLBACK');
	}
	$one->must("BEGIN ISOLATION LEVEL $level; SELECT");
	is($one->query(sprintf q{SELECT lease_fence('%s', %s)}, $level, take($level)), '40001', "$level: the fence of a name that is newer than the snapshot");
	$one->must('ROLLBACK');
	for ([ 'is renewed', '1 h', '' ], [ 'has an uncommitted renewal, too', '1 h', '', 'open' ], [ 'expires', undef, 'LEASE' ])
	{
		my ($event, $renewal, $result, $is_open) = @$_;
		my $name = "$level $event";
		my $run = $look->must("SELECT lease_try_once('$name', 'a', '1 h', 'key')");
		my $expiry = $look->must("SELECT lease_renew('$name', 'a', '1 s'); SELECT expiry FROM leases WHERE name = '$name'") =~ s/^t\n//r;
		$one->must("BEGIN ISOLATION LEVEL $level; SELECT lease_fence('$name', $run)");
		$two->must("SELECT lease_renew('$name', 'a', '$renewal')") if $renewal;
		$two->must("BEGIN; SELECT lease_renew('$name', 'a', '$renewal')") if $is_open;
		is($one->query("SELECT pg_sleep_until('$expiry'); SELECT lease_run_finish('$name', $run)") =~ s/^\n//r,
			$result, "$level: the finish of fenced work that outlasts its snapshot's expiry, if the lease $event");
		$one->must('ROLLBACK');
		$two->must('COMMIT') if $is_open;
	}
	is($one->query("BEGIN ISOLATION LEVEL $level; SELECT lease_try('own', 'a', '1 h'), lease_fence('own', lease_token('own', 'a'))"), '40001', "$level: the fence of its own grant");
	$one->must('ROLLBACK');
}

# A lease belongs to the role of the session, by its name.
$node->safe_psql('postgres', 'CREATE ROLE guest LOGIN');
$look->must(q{CREATE FUNCTION take() RETURNS boolean SECURITY DEFINER RETURN lease_try('role', 'a', '1 h')});
my $guest = Lease::Session->connect($node, user => 'guest');
$guest->must('SELECT take()');
is($look->must(q{SELECT role, owner FROM leases WHERE name = 'role'}), 'guest|', 'also in a function with SECURITY DEFINER');
$node->safe_psql('postgres', 'ALTER ROLE guest RENAME TO visitor');
is($guest->must(q{SELECT lease_renew('role', 'a', '1 h')}), 'f', 'a renamed role loses its leases');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
