# An attempt on an expired lease terminates the sessions that idle in a fenced transaction, and no others, in both forms.
# hosted/043_eviction.pl tests the privileges that the hosted script needs for that.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Hosted;
use Lease::Node;
use Lease::Queue qw(acquire eventually);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('eviction', max_prepared_transactions => 2, autovacuum => 'off', deadlock_timeout => '100ms');
$node->safe_psql('postgres', 'CREATE DATABASE hosted; CREATE DATABASE extension; CREATE ROLE app LOGIN; CREATE ROLE other LOGIN');
$node->safe_psql('extension', 'CREATE EXTENSION lease');
Lease::Hosted::install($node, 'hosted');
$node->safe_psql('postgres', 'GRANT pg_read_all_stats, pg_signal_backend TO tenant');

my ($form, $admin, $rival);
my $names = 0;

sub session { return Lease::Session->connect($node, database => $form, user => 'app', @_) }

# Acquires a new lease for the owner "old". Returns its name and the statement that fences it.
sub held
{
	my ($ttl) = @_;
	my $name = 'job' . ++$names;
	my $holder = session();
	my $token = $holder->must("CALL lease_acquire('$name', 'old', '$ttl')");
	$holder->quit;
	return ($name, "SELECT lease_fence('$name', $token)");
}

sub in_transaction
{
	my ($sql, @settings) = @_;
	my $session = session(@settings);
	$session->must("BEGIN; $sql");
	return $session;
}

sub tries { my ($name) = @_; return $rival->must("SELECT lease_try('$name', 'new', '1 h')") }

# Unlike a query of its own, this does not end the session's idle time.
sub is_connected { my ($session) = @_; return $admin->must("SELECT count(*) FROM pg_stat_activity WHERE pid = $session->{pid}") }

sub await_wait
{
	my ($session) = @_;
	return eventually($admin, "SELECT wait_event_type IN ('Lock', 'Extension', 'Timeout') FROM pg_stat_activity WHERE pid = $session->{pid}")
	  || die 'the session does not wait';
}

# A lock wait has a real timer, so the signal makes the backends compare their deadlines with the new time.
sub advance
{
	my ($seconds, @waiters) = @_;
	$clock->advance($seconds);
	return kill ALRM => map { $_->{pid} } @waiters;
}

sub every_call_evicts
{
	for my $call (
		q{SELECT lease_try('@', 'new', '1 h')},
		q{SELECT lease_try_any('{@}', 'new', '1 h')},
		q{SELECT lease_try_all('{free@,@}', 'new', '1 h')},
		q{SELECT lease_try_once_per('@', 'new', '1 h', '1 h')},
		q{SELECT lease_poll('@', 'new', '1 h')},
		q{SELECT lease_poll_all('{free@,@}', 'new', '1 h')},
		q{CALL lease_acquire('@', 'new', '1 h', '0')},
		q{CALL lease_acquire_all('{free@,@}', 'new', '1 h', '0')})
	{
		my ($name, $fence) = held('1 min');
		my $frozen = in_transaction("$fence; UPDATE work SET version = version + 1");
		advance(61);
		my $log_size = -s $node->logfile;
		$rival->must($call =~ s/@/$name/gr);
		is($admin->must("SELECT owner FROM dist_lock WHERE name = '$name'"), 'new', "$call gets the lease");
		is($admin->must('SELECT version FROM work FOR UPDATE NOWAIT'), 0, 'the old transaction has rolled back');
		is($frozen->query('COMMIT'), '57P01', 'its client learns that it was terminated');
		like(slurp_file($node->logfile, $log_size),
			qr/LOG:  terminating process $frozen->{pid} because its fence blocks expired lease "$name"\n.*DETAIL:  The session had been idle in its transaction for \d{2,3}\.\d s\./,
			'the log names the session, the lease and the idle time');
	}
	return;
}

sub batches_and_polls
{
	my ($name, $fence) = held('1 min');
	my $frozen = in_transaction($fence);
	advance(61);
	is($rival->must("SELECT lease_try_each('{$name}', '{new}', '{1 h}')"), '{NULL}', 'a batch returns NULL');
	ok(is_connected($frozen), 'and leaves the eviction to the single call');

	for my $poll (q{token FROM lease_poll('@'}, q{tokens FROM lease_poll_all('{free@,@}'})
	{
		($name, $fence) = held('1 min');
		advance(40);
		$frozen = in_transaction($fence);
		my $sql = 'SELECT ' . ($poll =~ s/@/$name/gr) . q{, 'new', '1 h')};
		advance(30);
		is($rival->must($sql), '', "$poll is refused before the session has been idle for the TTL");
		advance(31);
		like($rival->must($sql), qr/\d/, 'and then succeeds from its place');
	}
	return;
}

sub waiters
{
	for my $call (q{lease_acquire('@'}, q{lease_acquire_all('{free@,@}'})
	{
		my ($name, $fence) = held('1 min');
		advance(40);
		my $frozen = in_transaction($fence);
		my $waiter = session(user => 'other');
		$waiter->send('CALL ' . ($call =~ s/@/$name/gr) . q{, 'new', '1 h')});
		await_wait($waiter);
		advance(21, $waiter);
		ok(!$waiter->done(0.3) && is_connected($frozen), "$call goes on waiting at the expiry");
		advance(38, $waiter);    # a real timer has to fire for the last second
		like($waiter->got(20), qr/\d/, 'and gets the lease once the session has been idle for the TTL');
	}
	return;
}

sub which_sessions
{
	my ($name, $fence) = held('1 min');
	my $aborted = in_transaction("$fence; SAVEPOINT s");
	$aborted->query('SELECT 1 / 0');
	my $noting = in_transaction("$fence; SELECT lease_set_note('$name', 'old', 'note')");
	my $releasing = session();
	await_wait($releasing->send("SELECT lease_release('$name', 'old')"));
	advance(61);
	is(tries($name), 't', 'one call ends several sessions, one of them aborted, while a release waits');
	is($releasing->got, 'f', 'the waiting release is not terminated');

	($name, $fence) = held('1 min');
	my $frozen = in_transaction("$fence; UPDATE work SET version = 1");
	my $blocked = in_transaction($fence);
	await_wait($blocked->send('UPDATE work SET version = 2'));
	advance(61);
	is(tries($name), 'f', 'a fenced transaction that waits for a row lock keeps the lease blocked');
	is($blocked->got, '', 'but gets that lock, because the silent session is terminated');
	is(tries($name), 'f', 'its own idle time starts then');
	$blocked->must('ROLLBACK');
	is(tries($name), 't', 'the lease is available after it has finished');

	($name, $fence) = held('1 min');
	$frozen = in_transaction($fence);
	advance(61);
	$admin->must(q{SELECT lease_purge('0')});
	is(tries($name), 't', 'a purge does not prevent the eviction');

	($name, $fence) = held('1 min');
	my ($second, $second_fence) = held('1 h');
	$frozen = in_transaction("$fence; $second_fence");
	advance(61);
	is(tries($second), 'f', 'a session that fences two leases is not evicted for the one that is held');
	is(tries($name) . tries($second), 'tf', 'but for the one that has expired, which leaves the other as it is');

	($name, $fence) = held('1 min');
	$frozen = in_transaction($fence);
	advance(61);
	kill STOP => $frozen->{pid};
	is(tries($name), 'f', 'an attempt gives up on a backend that does not exit');
	kill CONT => $frozen->{pid};
	ok(eventually($rival, "SELECT lease_try('$name', 'new', '1 h')"), 'and a later one succeeds');
	return;
}

# Checks that a rival is refused, and that the session can still commit.
sub survives
{
	my ($name, $session, $title) = @_;
	return is_deeply([ tries($name), $session->query('COMMIT') ], [ 'f', '' ], $title);
}

sub survivors
{
	my ($name, $fence) = held('1 min');
	my $session = in_transaction($fence);
	my $renewer = session();
	for (1 .. 3)
	{
		advance(30);
		$renewer->must("SELECT lease_renew('$name', 'old', '1 min')");
	}
	survives($name, $session, 'a holder may idle in its transaction while it renews');

	$session->must("BEGIN; $fence");
	$renewer->must("BEGIN; SELECT lease_renew('$name', 'old', '1 h')");
	advance(61);
	survives($name, $session, 'also while its renewal is uncommitted at the expiry');

	($name, $fence) = held('1 min');
	$session->must("BEGIN; $fence");
	advance(61);
	$session->must('SELECT 1');
	survives($name, $session, 'a busy transaction outlives its lease');

	($name, $fence) = held('1 min');
	$session->must("BEGIN; $fence");
	await_wait($session->send('SELECT pg_sleep(60)'));
	advance(61);
	is(tries($name) . is_connected($session), 'f1', 'so does a long statement');

	($name, $fence) = held('1 min');
	$session = in_transaction($fence);
	$session->send('COPY work FROM STDIN');
	eventually($admin, "SELECT count(*) = 1 FROM pg_stat_progress_copy WHERE pid = $session->{pid}") or die 'COPY does not start';
	advance(61);
	is(tries($name) . is_connected($session), 'f1', 'and a slow COPY');
	$session->vanish;

	($name, $fence) = held('1 min');
	$session = in_transaction($fence);
	$admin->must("UPDATE dist_lock SET ttl = '1 s', expiry = clock_timestamp() WHERE name = '$name'");
	advance(3);
	is(tries($name) . is_connected($session), 'f1', 'a short pause is safe with a short TTL');
	advance(7);
	is(tries($name), 't', 'but not one of 10 s');

	($name, $fence) = held('1 min');
	$session = in_transaction($fence);
	advance(61);
	$session->must("SELECT lease_try('$name', 'old', '1 min')");
	advance(61);
	survives($name, $session, 'an uncommitted acquisition is not terminated, even after a fence');

	($name, $fence) = held('1 min');
	$session->must("BEGIN; $fence; PREPARE TRANSACTION 'fenced'");
	$session->must('BEGIN');
	advance(61);
	survives($name, $session, 'nor is the session that has prepared a fenced transaction');
	$session->must(q{ROLLBACK PREPARED 'fenced'});

	($name, $fence) = held('1 min');
	$admin->must('GRANT SET ON PARAMETER track_activities TO app');
	$session = in_transaction($fence, track_activities => 'off');
	advance(61);
	survives($name, $session, 'nor one whose state is unknown');
	return;
}

sub breaks
{
	my ($name, $fence) = held('1 min');
	my $frozen = in_transaction($fence);
	advance(61);
	is($admin->must("SELECT lease_break('$name')"), 't', 'a break ends an expired lease with a silent fence');
	is_deeply($admin->answer->{notices}, [qq{NOTICE: waiting for transactions that use lease "$name"}], 'with a notice');
	is($admin->must("SELECT last_end FROM dist_lock WHERE name = '$name'") . is_connected($frozen), 'broken0', 'and terminates the session');

	($name, $fence) = held('1 min');
	my $busy = in_transaction($fence);
	advance(61);
	$busy->must('SELECT 1');
	my $error;
	$node->psql($form, "SET lock_timeout = '50ms'; SELECT lease_break('$name')", stderr => \$error);
	like($error, qr/DETAIL:  The call waits for process $busy->{pid}\.\n.*lock timeout/, 'it names a busy session, and waits within lock_timeout');
	my $breaker = Lease::Session->connect($node, database => $form);
	await_wait($breaker->send("SELECT lease_break('$name')"));
	$busy->must('COMMIT');
	is($breaker->got, 't', 'and succeeds when that commits');

	($name, $fence) = held('1 min');
	$frozen = in_transaction($fence);
	await_wait($breaker->send("SELECT lease_break('$name')"));
	advance(61, $breaker);
	is($breaker->got . is_connected($frozen), 't0', 'a break that began before the expiry evicts too');

	# A new fence starts every 50 s, and each lasts for at least 100 s.
	($name, $fence) = held('1 day');
	my @workers = in_transaction($fence);
	await_wait($breaker->send("SELECT lease_break('$name')"));
	for (1 .. 12)
	{
		push @workers, session()->send("BEGIN; $fence");
		my $is_queued = "SELECT wait_event_type = 'Lock' OR state ~ '^idle in' FROM pg_stat_activity WHERE pid = $workers[-1]{pid}";
		eventually($admin, $is_queued) or die 'the fence does not start';
		advance(50, $breaker);
		last if $breaker->done(0.2);
		shift(@workers)->vanish if @workers > 2;
	}
	ok($breaker->done, 'overlapping long fences do not starve a break');
	$_->vanish for @workers;
	is($breaker->got, 't', 'and it succeeds');

	($name, $fence) = held('1 h');
	$frozen = in_transaction($fence);
	$breaker->must(q{SET lock_timeout = '90s'});
	await_wait($breaker->send("SELECT lease_break('$name')"));
	advance(61, $breaker);
	ok(!$breaker->done(0.3), 'a break goes on waiting for the idle fence of a held lease');
	advance(30, $breaker);
	is($breaker->got . is_connected($frozen), '55P031', 'and lock_timeout counts from the start of its wait');
	return;
}

for (qw(extension hosted))
{
	$form = $_;
	$admin = Lease::Session->connect($node, database => $form);
	$admin->must('CREATE TABLE work AS SELECT 0 AS version; GRANT ALL ON work TO app');
	$rival = session(user => 'other');
	subtest "$form: every call that acquires" => \&every_call_evicts;
	subtest "$form: batches and polls" => \&batches_and_polls;
	subtest "$form: blocking waiters" => \&waiters;
	subtest "$form: each session is judged by itself" => \&which_sessions;
	subtest "$form: sessions that survive" => \&survivors;
	subtest "$form: lease_break" => \&breaks;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
