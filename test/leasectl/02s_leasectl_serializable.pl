# Under SERIALIZABLE, a call can fail because of an unrelated lease. leasectl run repeats it, even without --wait.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('serializable');

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

sql('ALTER DATABASE postgres SET default_transaction_isolation = serializable');

# The delay makes the transactions overlap, even on one CPU.
sql(q{
	CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NULL; END';
	CREATE TRIGGER delay AFTER INSERT ON dist_lock_note FOR EACH ROW EXECUTE FUNCTION delay()});
my $loop = 'for i in 1 2 3 4 5 6 7 8; do leasectl run "job$0" --note x echo ran; done';
my @loops = map { Lease::Ctl::start($node, 'run', "loop$_", 'sh', '-c', $loop, $_) } 1 .. 6;
for my $each (@loops)
{
	$each->status(120);
	is($each->out, "ran\n" x 8, 'concurrent jobs with notes run once each') or diag($each->err);
}

sql(<<'END');
DROP TRIGGER delay ON dist_lock_note;
CREATE SEQUENCE writes;
GRANT USAGE ON writes TO PUBLIC;
CREATE FUNCTION conflict() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF nextval('public.writes') <= TG_ARGV[0]::int THEN
        RAISE serialization_failure;
    END IF;
    RETURN NULL;
END $$;
END

# Makes that many of the next inserts fail, in the statement or, if the trigger is deferred, at the commit.
sub fail_inserts
{
	my ($table, $count, $timing) = @_;
	sql("DROP TRIGGER IF EXISTS conflict ON $_") for qw(dist_lock dist_lock_note dist_lock_run);
	return sql("ALTER SEQUENCE writes RESTART;
		CREATE CONSTRAINT TRIGGER conflict AFTER INSERT ON $table INITIALLY $timing FOR EACH ROW EXECUTE FUNCTION conflict($count)");
}

my @show_note = ('psql', '-XAtc', q{SELECT DISTINCT note FROM leases WHERE state = 'held'});
for my $case (
	[ dist_lock_note => 'IMMEDIATE', 'plain' ],
	[ dist_lock_note => 'DEFERRED',  'committing' ],
	[ dist_lock_note => 'IMMEDIATE', qw(owned --owner me) ],
	[ dist_lock_note => 'IMMEDIATE', qw(first --also second) ],
	[ dist_lock      => 'IMMEDIATE', 'acquiring' ],
	[ dist_lock_run  => 'IMMEDIATE', qw(keyed --once k) ])
{
	my ($table, $timing, @arguments) = @$case;
	fail_inserts($table, 3, $timing);
	is_deeply([ Lease::Ctl::run($node, 'run', @arguments, '--note', 'x', @show_note) ], [ 0, "x\n", '' ], "run @arguments outlasts three failures in $table");
}
is(sql('SELECT attempt, state FROM lease_runs'), '1|succeeded', 'a start that was rolled back uses no attempt');

sub await_waiters
{
	my ($name, $count) = @_;
	return $node->poll_query_until('postgres', "SELECT waiters = $count FROM leases WHERE name = '$name'") || die "no waiter for $name";
}

# Hands a lease over to a new run, and returns that run.
sub hand_over
{
	my ($name, @options) = @_;
	sql("SELECT lease_try('$name', 'old', '1 h')");
	my $successor = Lease::Ctl::start($node, 'run', $name, @options, qw(--wait 1h --ttl 1h --note x psql -XAtc),
		"SELECT note, grants FROM leases WHERE name = '$name' AND remaining > '30 min'");
	await_waiters($name, 1);
	sql("SELECT lease_hand_over('$name', 'old')");
	return $successor;
}

my $pooler = Lease::Clients::works('pgbouncer', '--version') && Lease::Pooler->start($node, transaction => 2);
my @pooled = $pooler ? ('-d', 'transaction', '-p', $pooler->port) : ();

# The failure also rolls back the acceptance of a hand-over, without which the lease lasts only 10 seconds.
for my $case ([qw(IMMEDIATE passed)], [qw(IMMEDIATE passed_owned --owner me)], [qw(DEFERRED passed_committing --owner me)],
	$pooler ? ([ qw(IMMEDIATE polled), @pooled ], [ qw(IMMEDIATE polled_owned --owner me), @pooled ]) : ())
{
	my ($timing, @arguments) = @$case;
	fail_inserts('dist_lock_note', 3, $timing);
	my $successor = hand_over(@arguments);
	is($successor->status, 0, "run @arguments: a successor whose note fails runs its command");
	is($successor->out, "x|2\n", 'it has the tenure that was handed over, its note and the whole TTL');
}

SKIP:
{
	skip 'pgbouncer is not installed', 1 if !$pooler;
	my $turns = 'for i in 1 2 3 4 5; do leasectl run contended --wait 1min "$@" echo ran; done';
	my @machines = map { Lease::Ctl::start_program($node, 'sh', '-c', $turns, 'sh', @pooled) } 1 .. 4;
	is(join('', map { $_->status(120) . $_->out . $_->err } @machines), ('0' . "ran\n" x 5) x 4, 'runs that poll for one lease all get their turn');
	$pooler->stop;
}

# If tokens are ahead of the clock, the hosted script issues the token of a rolled-back grant again.
subtest 'a run whose note fails does not adopt the tenure of another run with its owner' => sub {
	sql(q{SELECT lease_try('shared', 'old', '1 h'); UPDATE dist_lock SET token = token + 1e12 WHERE name = 'shared'});
	fail_inserts('dist_lock_note', 1, 'IMMEDIATE');
	my $blocker = Lease::Session->connect($node);
	my @run = qw(run shared --owner me --wait 1h --ttl 1h);
	my $first = Lease::Ctl::start($node, @run, qw(--note x echo ran));
	await_waiters('shared', 1);

	# The first run is suspended in the middle of its note, so that it retries after the second has the lease.
	$blocker->must('BEGIN; ALTER SEQUENCE writes RESTART');
	sql(q{SELECT lease_release('shared', 'old')});
	ok($node->poll_query_until('postgres', q{SELECT true FROM pg_locks WHERE relation = 'writes'::regclass AND NOT granted}), 'the note waits');
	$first->signal('STOP');
	$blocker->must('COMMIT');
	my $second = Lease::Ctl::start($node, @run, Lease::Ctl::until_file($node->basedir . '/never'));
	ok($second->prints(qr/on/), 'the second run gets the lease');
	$first->signal('CONT');
	Lease::Ctl::wait_for(sub { $first->out || sql(q{SELECT waiters FROM leases WHERE name = 'shared'}) });
	is($first->out, '', 'the first run waits');
	$second->signal('TERM');
	is($second->status, 143, 'the second run keeps its lease until it is stopped');
	is($first->status, 0, 'the first run follows');
};

fail_inserts('dist_lock_note', 1_000_000, 'IMMEDIATE');
is_deeply([ Lease::Ctl::run($node, qw(run hopeless --note x echo ran)) ], [ 69, '', "leasectl: serialization_failure\n" ], 'run reports a failure that persists');
is(sql(q{SELECT count(*) FROM leases WHERE name = 'hopeless' AND state = 'held'}), 0, 'that run leaves its lease available');

my $hopeless = hand_over(qw(hopeless --owner me));
ok(Lease::Ctl::wait_for(sub { $hopeless->err =~ /retrying/ }), 'a successor reports a failure that persists');
$hopeless->signal('TERM');
is($hopeless->status, 143, 'it can be interrupted');
is(sql(q{SELECT state FROM leases WHERE name = 'hopeless'}), 'free', 'it releases the lease that it has renewed');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
