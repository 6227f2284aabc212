# A move keeps the notes that commit while it runs, and adopts no schema lease_internal that appears meanwhile.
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

Lease::Node::unhurt($node);
$node->stop;
done_testing();
