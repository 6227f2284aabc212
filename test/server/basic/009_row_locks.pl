# A row lock lasts until the end of its transaction, so a call must not be refused after it has taken one. Locking before
# an update must not show in lease_waiters, or cost a multixact.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('row_locks', autovacuum => 'off', client_min_messages => 'error');
my ($look, $holder, $other, $waiter) = map { Lease::Session->connect($node) } 1 .. 4;

# Shortens the TTL after each success and extends it after each refusal, so that the lease keeps expiring during the call.
# A row lock needs an XID, so a transaction without one has none.
$look->must(q{
	CREATE PROCEDURE call_at_expiry(call text, INOUT refusals_with_xid int DEFAULT 0) LANGUAGE plpgsql AS $$
	DECLARE
		seconds float8 := 0.0001;
		successes int := 0;
		refusals int := 0;
		is_success boolean;
	BEGIN
		WHILE least(successes, refusals) < 200 LOOP
			UPDATE dist_lock SET owner = 'me', expiry = clock_timestamp() + seconds * interval '1 s' WHERE name = 'edge';
			COMMIT;
			EXECUTE 'SELECT ' || call INTO is_success;
			IF is_success THEN
				successes := successes + 1;
				seconds := seconds / 1.05;
			ELSE
				refusals := refusals + 1;
				refusals_with_xid := refusals_with_xid + (pg_current_xact_id_if_assigned() IS NOT NULL)::int;
				seconds := seconds * 1.05;
			END IF;
			ROLLBACK;
		END LOOP;
	END $$;
	CREATE FUNCTION keep_row() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
	SELECT lease_try('edge', 'me', '1 h');
	INSERT INTO dist_lock (name, token) VALUES ('last token', 9223372036854775807)});

sub is_unlocked
{
	my ($name, $test) = @_;
	return is($look->query("SELECT name FROM dist_lock WHERE name = '$name' FOR UPDATE NOWAIT"), $name, $test);
}

sub check_refusals_at_expiry
{
	for my $call (
		q{lease_renew('edge', 'me', '1 h')}, q{(lease_renew_each('{edge}', '{me}', '{1 h}', '{NULL}'))[1]},
		q{lease_release('edge', 'me')}, q{lease_hand_over('edge', 'me', 'you')}, q{lease_break('edge')})
	{
		is($holder->must("CALL call_at_expiry(\$\$$call\$\$)"), 0, "$call takes no XID if it is refused");
	}
	return;
}

sub check_hand_over_without_candidate
{
	$other->must(q{BEGIN; SELECT lease_fence('job', lease_token('job', 'me'))});
	waiting($look, $waiter, q{CALL lease_acquire('job', 'next', '1 h')});
	$holder->must('BEGIN');
	waiting($look, $holder, q{SELECT lease_hand_over('job', 'me')});
	$look->must("SELECT pg_cancel_backend($waiter->{pid})");
	$waiter->answer;
	$other->must('COMMIT');
	is($holder->got, 'f', 'a hand-over is refused if its candidate has left during the wait for a fence');
	is($holder->must('SELECT pg_current_xact_id_if_assigned()'), '', 'it has no XID');
	is_unlocked('job', 'it keeps no row lock');
	nothing_left($look, 'the refused hand-over');
	$holder->must('COMMIT');
	return;
}

sub check_waiters
{
	my $renew = q{SELECT lease_renew('job', 'me', '1 h')};
	for my $row_lock ('', 'FOR KEY SHARE')
	{
		$other->must("BEGIN; SELECT FROM dist_lock WHERE name = 'job' $row_lock");
		$holder->must("BEGIN; $renew; SAVEPOINT a; $renew; SAVEPOINT b; $renew; ROLLBACK TO b");
		is($_->must('SELECT pid, kind FROM lease_waiters'), "$holder->{pid}|busy",
			"renewals across savepoints are one row of lease_waiters, next to SELECT $row_lock")
		  for $look, $holder;
		$_->must('COMMIT') for $holder, $other;
	}
	return;
}

sub check_multixacts
{
	my $count = q{SELECT mxid_age('1')};
	my $before = $look->must($count);
	Lease::Node::pgbench_ok($node, '-c 4 -t 100', 'four clients compete for two leases, two of them under each owner', q{
		SELECT lease_try('a', (:client_id % 2)::text, '1 h');
		SELECT lease_renew('a', (:client_id % 2)::text, '1 h');
		SELECT lease_try_all('{a,b}', (:client_id % 2)::text, '1 h');
		SELECT lease_release_all((:client_id % 2)::text);});
	return is($look->must($count), $before, 'calls in autocommit mode create no multixacts');
}

sub check_all
{
	check_refusals_at_expiry();
	check_hand_over_without_candidate();
	check_waiters();
	check_multixacts();
	return;
}

$holder->must(q{SELECT lease_try('job', 'me', '1 h')});
subtest 'without a trigger' => \&check_all;
$look->must('CREATE TRIGGER keep_row BEFORE UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION keep_row()');
subtest 'with a trigger' => \&check_all;

$holder->must(q{BEGIN; SELECT lease_purge('0')});
is_unlocked('last token', 'a purge does not lock a row that it has to keep');
$holder->must('COMMIT');

Lease::Node::unhurt($node);
done_testing();
