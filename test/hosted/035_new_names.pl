# The first acquisition of a name respects manual inserts, the queue, and the tokens of purged leases.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('new_names');
my ($admin, $app, $look) = map { Lease::Session->connect($node, user => 'tenant') } 1 .. 3;
my $insert = q{INSERT INTO dist_lock (name, owner, expiry, token) VALUES ('new', 'admin', 'infinity', 1)};
my $holders = 'SELECT name, owner FROM dist_lock WHERE owner IS NOT NULL ORDER BY name';
my $try = q{SELECT lease_try('new', 'app', '1 h')};
my $acquire = q{CALL lease_acquire('new', 'app', '1 h', '0')};
my $try_all = q{SELECT lease_try_all('{fresh,known,new}', 'app', '1 h')};

sub reset_leases
{
	return $look->must(q{DELETE FROM dist_lock; DELETE FROM lease_internal.gate; DELETE FROM lease_internal.purged;
		SELECT lease_try('known', 'app', '1 h'), lease_release('known', 'app')});
}

# Sends the call, and returns once it waits for a transaction that has run the statement.
sub block
{
	my ($statement, $call) = @_;
	reset_leases();
	$admin->must("BEGIN; $statement");
	$app->send($call);
	return eventually($look, "SELECT pg_blocking_pids($app->{pid}) <> '{}'") || BAIL_OUT("does not wait: $call");
}

sub result
{
	my $answer = $app->answer;
	return $answer->{state} || ($answer->{rows}[0][0] // '');
}

for my $case ([ $try, 'f' ], [ $acquire, '' ], [ $try_all, '' ], [ q{SELECT lease_try_any('{new}', 'app', '1 h')}, '' ],
	[ q{SELECT lease_try_once('new', 'app', '1 h', 'key')}, '' ], [ q{CALL lease_acquire_all('{fresh,known,new}', 'app', '1 h', '0')}, '' ])
{
	my ($call, $refusal) = @$case;
	block($insert, $call);
	$admin->must('COMMIT');
	is(result(), $refusal, "a concurrent INSERT wins: $call");
	is($look->must($holders), 'new|admin', 'the call has acquired nothing');

	# The call stops after it has found the row missing, and before it chooses a token.
	block("LOCK lease_internal.purged; $insert", $call);
	$admin->must('COMMIT');
	is(result(), $refusal, "an INSERT that commits in the middle of the call wins: $call");
	is($look->must($holders), 'new|admin', 'the call has not overwritten the row');

	block($insert, $call);
	$admin->must('ROLLBACK');
	result();
	like($look->must($holders), qr/^new\|app$/m, "an INSERT that rolls back does not count: $call");
}

block($insert, "BEGIN ISOLATION LEVEL REPEATABLE READ; $try");
$admin->must('COMMIT');
is(result(), '40001', 'a conflict that the snapshot hides is a serialization failure');
$app->must('ROLLBACK');

for my $call (q{CALL lease_acquire('new', 'app', '1 h')}, q{CALL lease_acquire_all('{fresh,new}', 'app', '1 h')})
{
	block($insert, $call);
	$admin->must('COMMIT');
	ok(eventually($look, q{SELECT waiters = 1 FROM leases WHERE name = 'new'}), "joins the queue after a conflict: $call");
	$admin->must(q{SELECT lease_break('new')});
	like(result(), qr/\d{16}/, 'the waiter acquires the lease once it is free');
}

for my $call ($try, $acquire, $try_all)
{
	block('LOCK lease_internal.gate', $call);
	$admin->must(q{INSERT INTO dist_lock (name, token) VALUES ('other', 4e18); SELECT lease_purge('0'); COMMIT});
	result();
	is($look->must(q{SELECT lease_token('new', 'app') > 4e18}), 't', "the token exceeds those of a concurrent purge: $call");

	# A real waiter would acquire the free lease immediately, so the test adds the entry of an idle session.
	block("LOCK lease_internal.queue", $call);
	$admin->must(q{INSERT INTO lease_internal.queue
		VALUES (gen_random_uuid(), 'new', pg_backend_pid(), now(), clock_timestamp() + '2 s', 'admin', user, '1 h'); COMMIT});
	like(result(), qr/^f?$/, "does not overtake the queue of a name without a row: $call");
	$admin->must('DELETE FROM lease_internal.queue');
}

reset_leases();
$admin->must(q{CREATE FUNCTION suppress() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
	CREATE TRIGGER suppress BEFORE INSERT ON dist_lock FOR EACH ROW WHEN (NEW.name = 'new') EXECUTE FUNCTION suppress()});
is($app->query($_), '27000', "a row that a trigger suppresses is an error, not a conflict: $_") for $try, $acquire, $try_all;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
