# A move keeps the notes that commit while it runs, and adopts no schema lease_internal that appears meanwhile.
# An acquisition that arrives during a move does not deadlock with it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Session;
use Test::More;

my $node = Lease::Node::with_both_forms('move_concurrent');
my $await_waiter = <<'SQL';
DO $$ BEGIN
    WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))) LOOP
        PERFORM pg_sleep(0.01);
    END LOOP;
END $$
SQL

# Commits the statement once the move waits for it, and returns the output of the move.
sub move_during
{
	my ($database, $form, $statement) = @_;
	my $session = Lease::Session->connect($node, database => $database);
	$session->must("BEGIN; $statement");
	$session->send("$await_waiter; COMMIT");
	my $output = Lease::Hosted::script($node, $database, "move-to-$form");
	is($session->got, '', "to $form: $statement commits");
	return $output;
}

like(move_during('extension', 'hosted', 'CREATE SCHEMA lease_internal AUTHORIZATION tenant'),
	qr/lease_internal.*already exists.*status 3$/s, 'the move refuses that schema');

$node->safe_psql('hosted', q{SELECT lease_try('job', 'a', '1 h')});
for my $write (q{SELECT lease_set_note('job', 'a', 'new')}, q{UPDATE dist_lock_note SET note = 'new'})
{
	for my $form (qw(extension hosted))
	{
		$node->safe_psql('hosted', q{SELECT lease_set_note('job', 'a', 'old')});
		is(move_during('hosted', $form, $write), '', "to $form: the move succeeds");
		is($node->safe_psql('hosted', 'SELECT note FROM leases'), 'new', "to $form: the note is kept");
	}
}

my ($mover, $caller) = map { Lease::Session->connect($node, database => 'hosted') } 1, 2;
$mover->must(q{CALL lease_internal.configure('recovery_grace', '10 s')});
for my $call (
	q{CALL lease_acquire('job', 'a', '1 h')},
	q{CALL lease_acquire_all('{job}', 'a', '1 h')},
	q{SELECT lease_poll('job', 'a', '1 h')},
	q{SELECT lease_poll_all('{job}', 'a', '1 h')},
	q{SELECT lease_try('job', 'a', '1 h')},
	q{SELECT lease_try_all('{job}', 'a', '1 h')},
	q{SELECT lease_try_any('{job}', 'a', '1 h')})
{
	$mover->must('BEGIN; LOCK TABLE lease_internal.lease_row');
	$caller->send($call);
	$mover->must($await_waiter);
	is($mover->query('LOCK TABLE lease_internal.timeline, lease_internal.queue, lease_internal.gate NOWAIT'),
		'', "$call waits without a lock that the move needs");
	$mover->must('ROLLBACK');
	is($caller->answer->{message}, '', 'the call succeeds if the move rolls back');
}

$mover->must('BEGIN; LOCK TABLE lease_internal.lease_row');
is($caller->query(q{BEGIN; SELECT lease_try_each('{job}', '{a}', '{1 h}')}), '{NULL}', 'a batch does not wait for the move');
is($mover->query('LOCK TABLE lease_internal.timeline, lease_internal.queue, lease_internal.gate NOWAIT'),
	'', 'it keeps no lock that the move needs');
$_->must('ROLLBACK') for $mover, $caller;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
