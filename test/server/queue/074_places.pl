# Waiters that poll keep their places in one order with those that block, in both forms.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Node;
use Lease::Queue;
use Lease::Session;
use List::Util qw(any);
use Test::More;

my $clock = Lease::Clock->new;
local $ENV{CHAOS_SHARED} = $clock->{file};
my $node = $clock->{node} = Lease::Clock::preloaded { Lease::Node::with_both_forms('places') };
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; CREATE ROLE stranger LOGIN');
my ($form, $app, $name);

sub session { my ($user) = @_; return Lease::Session->connect($node, database => $form, user => $user // 'app') }
sub hold { my ($lease) = @_; return $app->must(sprintf q{SELECT 1 / lease_try('%s', 'holder', '1 h')::int}, $lease // $name) }
sub release { my ($owner, $lease) = @_; return $app->must(sprintf q{SELECT lease_release('%s', '%s')}, $lease // $name, $owner) }
sub try_as { my ($owner) = @_; return $app->must("SELECT lease_try('$name', '$owner', '1 h')") }
sub holder { return $app->must("SELECT owner FROM leases WHERE name = '$name'") }
sub hand_over { my ($to) = @_; return sprintf q{SELECT lease_hand_over('%s', 'holder', %s)}, $name, $to ? "'$to'" : 'NULL' }

# Polls for each owner in turn, and returns their positions, or "holds".
sub polls
{
	my (@owners) = @_;
	return join ' ', map { $app->must("SELECT COALESCE(position::text, 'holds') FROM lease_poll('$name', '$_', '1 h')") } @owners;
}

sub poll_all
{
	my ($owner) = @_;
	return $app->must("SELECT COALESCE(position::text, 'holds') FROM lease_poll_all('{$name,$name 2}', '$owner', '1 h')");
}

sub queue { return $app->must("SELECT string_agg(COALESCE(pid::text, 'place'), ' ' ORDER BY position) FROM lease_waiters WHERE kind = 'acquire'") }

# Returns a session that waits in lease_acquire.
sub block
{
	my ($owner) = @_;
	my $session = acquire(session(), $name, $owner, '1 h');
	eventually($app, "SELECT count(*) = 1 FROM lease_waiters WHERE kind = 'acquire' AND pid = $session->{pid}") or BAIL_OUT("$owner does not queue");
	return $session;
}

my %cases = (
	'places are served in the order of arrival' => sub {
		is(polls(qw(a b c c b a)), '1 2 3 3 2 1', 'they keep their positions');
		is($app->must("SELECT waiters FROM leases WHERE name = '$name'"), 3, 'the view leases counts them');
		is($app->must(q{SELECT count(*) FROM lease_waiters WHERE since > now() - interval '1 min' AND name IS NOT NULL}), 3, 'lease_waiters has their times');
		release('holder');
		is($app->must("SELECT $_"), '', "no place is overtaken by $_") for "NULLIF(lease_try('$name', 'x', '1 h'), false)",
		  "lease_try_any('{$name}', 'x', '1 h')", "lease_try_all('{$name}', 'x', '1 h')", "NULLIF(lease_try_each('{$name}', '{x}', '{1 h}'), '{0}')";
		is($app->must("CALL lease_acquire('$name', 'x', '1 h', '0')"), '', 'nor by lease_acquire');
		is(polls(qw(c b a c b)), '3 2 holds 2 1', 'only the first gets the lease');
		release('b');
		release('a');
		is(polls('c'), 'holds', 'a waiter that gives up is gone immediately');
	},
	'a place lapses, and is restored' => sub {
		polls(qw(a b));
		$clock->advance(30);
		is(queue() . polls(qw(b a b)), '1 1 2', 'after a pause, the order is as before');
		release('holder');
		$clock->advance(4);
		is(polls('b'), 'holds', 'a waiter that has stopped polling is passed over');
		is(polls('c'), 1, 'by new waiters too');
		$clock->advance(61);
		is(polls(qw(c2 a)), '1 2', 'after a minute, its place is forgotten');
	},
	'places and blocking waiters form one order' => sub {
		polls('a');
		my $first = block('b');
		polls(qw(a c));
		my $second = block('d');
		is(polls(qw(a c e)), '1 3 5', 'positions count both');
		is(queue(), "place $first->{pid} place $second->{pid} place", 'so does lease_waiters');
		release('holder');
		is(polls(qw(e c a)), '5 3 holds', 'a blocking waiter yields to an earlier place');
		release('a');
		isnt(polls('c'), 'holds', 'and a place to an earlier blocking waiter');
		ok($first->got, 'which gets the lease');
		polls(qw(c e));
		release('b');
		is(polls(qw(e c)), '3 holds', 'then the next place');
		release('c');
		ok($second->got, 'then the next blocking waiter');
	},
	'a blocking waiter goes on when the place ahead gives up or lapses' => sub {
		polls(qw(a b));
		my $waiter = block('c');
		release('holder');
		release('a');
		ok($waiter->got, 'it gets the lease');
	},
	'an owner does not wait behind its own place' => sub {
		polls(qw(a b c d));
		release('holder');
		is(try_as('b') . try_as('a'), 'ft', 'lease_try succeeds in its turn');
		is(polls(qw(b c d)), '1 2 3', 'and removes the place');
		my $waiter = block('b');
		is(polls(qw(c d)), '2 3', 'a waiter that blocks keeps its turn');
		release('a');
		ok($waiter->got, 'and gets the lease');
		polls(qw(c d));
		release('b');
		ok($app->must("SELECT lease_try_all('{$name}', 'c', '1 h')"), 'so does lease_try_all');
		is(polls('d'), 1, 'which removes the place too');
	},
	'a list has its place at the lease that is in the way' => sub {
		hold("$name 2");
		is(poll_all('list') . polls('a'), '12', 'it is ahead of a later waiter');
		is($app->must(hand_over()), 'f', 'it cannot accept a hand-over');
		release('holder');
		is(polls('a') . poll_all('list') . polls('a'), '21holds', 'it moves on to the other lease');
		release('a');
		release('holder', "$name 2");
		is(poll_all('late') . poll_all('list'), '2holds', 'it gets both before a later list');
		release('late', $_) for $name, "$name 2";
		is(queue(), '', 'no place is left');
	},
	'a list leaves a free lease alone while a transaction has locked the other' => sub {
		my $table = $form eq 'hosted' ? 'lease_internal.lease_row' : 'dist_lock';
		my %locks = (
			'an uncommitted acquisition' => [ session(), "SELECT lease_try('$name 2', 'other', '1 h')" ],
			'a row lock' => [ session($node->safe_psql($form, 'SELECT current_user')), "SELECT FROM $table WHERE name = '$name 2' FOR UPDATE" ]);
		hold("$name 2");
		release('holder', "$name 2");
		for my $lock (sort keys %locks)
		{
			for my $waiters (0, 1)
			{
				my ($locker, $statement) = @{ $locks{$lock} };
				poll_all('list');
				$locker->must("BEGIN; $statement");
				$app->must("SELECT lease_poll('$name 2', 'a', '1 h')") if $waiters;
				release('holder');
				is(poll_all('list'), 1 + $waiters, "$lock, $waiters waiting: the list moves on");
				is(try_as('holder'), 't', 'and the free lease is granted');
				release($_, "$name 2") for qw(list a);
				$locker->must('ROLLBACK');
			}
		}
	},
	'lists that wait at different leases do not swap places forever' => sub {
		hold("$name 2");
		poll_all($_) for qw(a b c);
		release('holder');
		poll_all('a');
		release('holder', "$name 2");
		is(scalar(grep { poll_all($_) eq 'holds' } (qw(b a c)) x 3) > 0, 1, 'one of them gets its leases');
	},
	'a waiter with a shared owner leaves an accepted hand-over alone' => sub {
		for my $accept ("SELECT lease_try('$name', 'a', '1 h')", "SELECT lease_renew('$name', 'a', '1 h')", "CALL lease_acquire('$name', 'a', '1 h', '1 s', -1)")
		{
			polls('a');
			$app->must(hand_over());
			like($app->must($accept), qr/^[t1-9]/, "$accept accepts it");
			is($app->must("SELECT token FROM lease_poll('$name', 'a', '1 h', -1)"), '', 'a poll does not get it');
			is($app->must("SELECT lease_release('$name', 'a', token => -1)") . holder(), 'fa', 'and giving up does not release it');
			release('a');
			hold();
		}
	},
	'a hand-over reaches a place' => sub {
		polls(qw(a b));
		my $behind = block('c');
		is($app->must(hand_over()) . holder(), 'ta', 'the first one');
		is($app->must("SELECT remaining <= '10 s' FROM leases WHERE name = '$name'"), 't', 'which has 10 s to accept');
		is(polls(qw(b a b)), '2 holds 1', 'it accepts with its next poll');
		is($app->must("SELECT remaining > '59 min', min_margin FROM leases WHERE name = '$name'"), 't|', 'for its own TTL, and not as a late renewal');
		release($_) for qw(b a);
		ok($behind->got, 'the blocking waiter is next');
	},
	'a hand-over reaches a blocking waiter ahead of a place' => sub {
		my $waiter = block('a');
		polls('b');
		is($app->must(hand_over()), 't', 'it succeeds');
		ok($waiter->got, 'the waiter has the lease');
	},
	'a hand-over reaches a place by name' => sub {
		polls('a');
		my $shared = "SELECT COALESCE(position::text, 'holds') FROM lease_poll('$name', 'b', '1 h', -1)";
		$app->must($shared);
		$clock->advance(4);
		polls('a');
		is($app->must(hand_over('b')), 't', 'it succeeds, even if the place has lapsed');
		is(join(' ', map { $app->must($shared) } 1, 2), 'holds 2', 'only one process with that owner accepts');
	},
	'a waiter that starts to block accepts an uncommitted hand-over to its place' => sub {
		for my $end (qw(COMMIT ROLLBACK))
		{
			$app->must("SELECT lease_poll('$name', 'a', '1 h', -1)");
			my $behind = $end eq 'COMMIT' ? block('b') : undef;
			my $holder = session();
			my $token = (split /\n/, $holder->must('BEGIN; ' . hand_over('a') . "; SELECT lease_token('$name', 'a')"))[1];
			my $waiter = session()->send("CALL lease_acquire('$name', 'a', '1 h', NULL, -1)");
			eventually($app, "SELECT wait_event IN ('advisory', 'PgSleep') FROM pg_stat_activity WHERE pid = $waiter->{pid}") or BAIL_OUT('it does not wait');
			$holder->must($end);
			release('holder');
			is($waiter->got <=> $token, $end eq 'COMMIT' ? 0 : 1, "after $end, it gets " . ($end eq 'COMMIT' ? 'that tenure' : 'a later one'));
			is($app->must("SELECT remaining > '59 min' FROM leases WHERE name = '$name'"), 't', 'for its own TTL');
			release('a');
			$behind->got if $behind;
			release('b');
			hold();
		}
	},
	'a hand-over is not left to a waiter that gives up' => sub {
		for my $token ('NULL', -1)
		{
			my $give_up = "SELECT lease_release('$name', 'a', token => $token)";
			polls('a');
			$app->must($give_up);
			is($app->must(hand_over()), 'f', "token $token: not afterwards");
			polls('a');
			$app->must(hand_over());
			is($app->must($give_up) . try_as('holder'), 'tt', 'nor just before');

			for my $end (qw(COMMIT ROLLBACK))
			{
				polls('a');
				my $holder = session();
				$holder->must('BEGIN; ' . hand_over());
				is($app->must("SELECT lease_release_each('{$name}', '{a}', '{NULL}')"), '{NULL}', 'a batch leaves that to a single call');
				my $leaver = waiting($app, session(), $give_up);
				$holder->must($end);
				is($leaver->got, $end eq 'COMMIT' ? 't' : 'f', "the release waits for $end");
				is(try_as('holder') . queue(), 't', 'the waiter keeps neither lease nor place');
			}
		}
	},
	'a place belongs to its role' => sub {
		polls(qw(a b));
		my $stranger = session('stranger');
		$stranger->must("SELECT lease_release('$name', 'a')");
		is($stranger->must("SELECT position FROM lease_poll('$name', 'a', '1 h')"), 3, 'another role with that owner is another waiter');
		release('holder');
		is($stranger->must("SELECT lease_try('$name', 'a', '1 h')") . polls('a'), 'fholds', 'and cannot use the turn');
	},
	'a poll waits for no transaction' => sub {
		my $open = session();
		$open->must("BEGIN; SELECT lease_release('$name', 'holder')");
		is(polls('a'), 1, 'an uncommitted release');
		$open->must("ROLLBACK; BEGIN; SELECT lease_renew('$name', 'holder', '1 h')");
		is(polls('holder'), 2, 'the locked row of its own lease');
		$open->must("ROLLBACK; BEGIN; SELECT lease_try('$name 2', 'other', '1 h')");
		is($app->must("SELECT position FROM lease_poll('$name 2', 'a', '1 h')"), 1, 'an uncommitted new lease');
		$open->end;
	},
	'a crash loses only the order' => sub {
		polls(qw(a b));
		$node->stop('immediate');
		Lease::Clock::preloaded { $node->start };
		$app = session();
		is(polls(qw(b a)) . holder(), '1 2holder', 'the waiters queue again');
	});

for my $each (qw(extension hosted))
{
	($form, my $number) = ($each, 0);
	$app = session();
	for my $title (sort keys %cases)
	{
		$name = 'job' . ++$number;
		$clock->advance(61);    # All earlier places are forgotten.
		eventually($app, q{SELECT count(*) = 0 FROM lease_waiters WHERE kind = 'acquire'});
		hold();
		subtest "$form: $title" => $cases{$title};
	}
}

subtest 'no role or database can fill the memory' => sub {
	$form = 'extension';
	($app, $name) = (session(), 'crowded');
	$clock->advance(61);
	$app->must(q{SELECT count(lease_try('n' || n, 'holder', '1 h')) FROM generate_series(1, 100) AS n});
	hold();
	my $flood = q{SELECT count(lease_poll('n' || n % 100 + 1, 'o' || n, '1 h')) FROM generate_series(1, 4500) AS n};
	is(session('stranger')->must("$flood; SELECT count(*) FROM dist_lock_places()"), "4500\n4096", 'a role gets half');
	is(polls(qw(a b b a)), '1 2 2 1', 'another role keeps its order');

	my $crowd = sub {
		my ($role, $sql) = @_;
		$node->safe_psql('postgres', "CREATE ROLE $role LOGIN");
		return session($role)->must($sql);
	};
	$crowd->('second', $flood);
	polls(qw(a b));
	is(polls(qw(c d c)), '3 4 3', 'so it does after two roles have taken the share of the database');

	# A flood that takes over 3 s frees its own lapsed places, so the number of roles that fill the rest varies.
	my $has_no_place = q{SELECT count(DISTINCT position) = 1 FROM generate_series(1, 70) AS n, lease_poll('n1', current_user || '.' || n, '1 h')};
	ok((any { $crowd->("crowd$_", $has_no_place) eq 't' } 1 .. 64), 'roles with few places can take only a part of the rest');
	polls(qw(a b c d));
	is(polls(qw(e f e)), '5 5 5', 'in the end, new waiters in that database get no place');
	$node->safe_psql('postgres', 'CREATE DATABASE elsewhere');
	$node->safe_psql('elsewhere', 'CREATE EXTENSION lease');
	($form, my $crowded) = ('elsewhere', $app);
	$app = session();
	hold();
	is(polls(qw(a b b a)), '1 2 2 1', 'another database keeps its order');
	$app = $crowded;
	$clock->advance(61);
	is(polls(qw(e f f e)), '1 2 2 1', 'forgotten places are freed');
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
