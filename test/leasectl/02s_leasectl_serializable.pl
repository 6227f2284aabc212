# Under SERIALIZABLE, a call can fail because of an unrelated lease. leasectl run repeats it, even without --wait.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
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

# The failure also rolls back the acceptance of a hand-over, without which the lease lasts only 10 seconds.
sql(q{SELECT lease_try('passed', 'old', '1 h')});
fail_inserts('dist_lock_note', 1, 'IMMEDIATE');
my $successor = Lease::Ctl::start($node, qw(run passed --wait 1h --ttl 1h --note x psql -XAtc), q{SELECT note FROM leases WHERE remaining > '30 min'});
$node->poll_query_until('postgres', q{SELECT waiters = 1 FROM leases WHERE name = 'passed'});
sql(q{SELECT lease_hand_over('passed', 'old')});
is($successor->status, 0, 'a successor whose note fails runs its command');
is($successor->out, "x\n", 'the successor has its note and the whole TTL');

fail_inserts('dist_lock_note', 1_000_000, 'IMMEDIATE');
is_deeply([ Lease::Ctl::run($node, qw(run hopeless --note x echo ran)) ], [ 69, '', "leasectl: serialization_failure\n" ], 'run reports a failure that persists');
is(sql(q{SELECT count(*) FROM leases WHERE name = 'hopeless' AND state = 'held'}), 0, 'that run leaves its lease available');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
