# A keeper that an administrator terminates is replaced, also when no worker slot is free. A
# database that is dropped or closed meanwhile leaves nothing in the log.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use PostgreSQL::Test::Utils;
use Test::More;

# Two worker slots for keepers.
my $node = Lease::Node::make('replaced', max_worker_processes => 2, max_logical_replication_workers => 0);
my $root = Lease::Session->connect($node);
my $terminate = "SELECT pg_terminate_backend(pid) FROM $Lease::Keeper::keepers";
my $not_replaced = qr/WARNING:  could not replace the terminated lease keeper/;

sub made
{
	my ($name) = @_;
	eventually($root, q{SELECT count(*) = 0 FROM pg_stat_activity WHERE backend_type = 'lease keeper'}, 10) if $name ne 'other';
	$root->must("CREATE DATABASE $name");
	my $session = Lease::Session->connect($node, database => $name);
	$session->must('CREATE EXTENSION lease');
	return $session;
}

# All slots are taken, and the keeper is terminated.
{
	my ($session, $other) = map { made($_) } 'app', 'other';
	attached($session, '1 s', 'job');
	my $token = held($session, 'job');
	attached($other, '1 h', 'job');
	my ($keeper, $log) = (keeper($session), new_log($node));
	$session->must($terminate);
	$node->wait_for_log($not_replaced, $log);
	sleep 2.5;
	is(held($session, 'job'), $token, 'no worker slot is free for another keeper: the lease is kept');
	my $warnings = () = slurp_file($node->logfile, $log) =~ /$not_replaced/g;
	is($warnings, 1, 'a warning says so, once');
	like(slurp_file($node->logfile, $log),
		qr/DETAIL:  No background worker slot is free\. The old keeper delays its exit until one is, and keeps renewing the attached leases/,
		'and why');
	$other->quit;
	ok(eventually($session, "SELECT count(*) = 1 AND bool_and(pid <> $keeper) FROM $Lease::Keeper::keepers", 10),
		'another keeper replaces it as soon as a slot is free');
	sleep 1.2;
	is(held($session, 'job'), $token, 'and keeps the lease');
	$log = new_log($node);
	$session->must($terminate);
	sleep 1.2;
	is(held($session, 'job'), $token, 'with a free slot it is replaced at once');
	log_is_quiet($node, $log, 'replaced');

	# The keeper does not delay a shutdown in this state either.
	$other = Lease::Session->connect($node, database => 'other');
	attached($other, '1 h', 'job');
	$log = new_log($node);
	$session->must($terminate);
	$node->wait_for_log($not_replaced, $log);
	my $start = time;
	$node->stop('fast');
	cmp_ok(time - $start, '<', 5, 'a keeper that could not be replaced ends with the server');
	$node->start;
	$root = Lease::Session->connect($node);
}

# The server starts no process while its first one is stopped.
my $postmaster = Lease::Node::postmaster($node);

# A database is dropped while another keeper starts in it.
{
	my $session = made('dropped');
	attached($session, '1 h', 'job');
	my $log = new_log($node);
	kill STOP => $postmaster;
	$session->must($terminate);
	$session->quit;
	my $answer = $root->send('DROP DATABASE dropped')->answer;
	kill CONT => $postmaster;
	is($answer->{message}, '', 'the keeper is terminated, then the database is dropped');
	sleep 0.5;
	log_is_quiet($node, $log, 'a database that is dropped while its keeper starts');
}

# DROP DATABASE fails because a session stays.
{
	my $session = made('stays');
	attached($session, '8 s', 'job');
	my $token = held($session, 'job');
	$root->send('DROP DATABASE stays');
	eventually($session, "SELECT count(*) > 0 FROM pg_locks WHERE pid = $root->{pid} AND classid = 'pg_database'::regclass") or die 'no DROP DATABASE';
	$session->must($terminate);
	is($root->got, '55006', 'a database in use is not dropped');
	sleep 4;
	is(held($session, 'job'), $token, 'and has a keeper afterwards, though the first one was terminated');
	$session->quit;
}

# The database refuses new sessions, and is renamed.
{
	my $session = made('closed');
	attached($session, '1 s', 'job');
	my $token = held($session, 'job');
	my $log = new_log($node);
	$root->must('ALTER DATABASE closed WITH ALLOW_CONNECTIONS false');
	$session->must($terminate);
	sleep 1.2;
	is(held($session, 'job'), $token, 'ALLOW_CONNECTIONS false: the terminated keeper is replaced');
	$root->must('ALTER DATABASE closed WITH ALLOW_CONNECTIONS true CONNECTION LIMIT 0');
	$session->must($terminate);
	sleep 1.2;
	is(held($session, 'job'), $token, 'CONNECTION LIMIT 0: likewise');
	kill STOP => $postmaster;
	$session->must($terminate);
	$session->quit;
	my $answer = $root->send('ALTER DATABASE closed RENAME TO renamed')->answer;
	kill CONT => $postmaster;
	is($answer->{message}, '', 'the database gets another name while its keeper starts');
	my $again = Lease::Session->connect($node, database => 'renamed');
	ok(eventually($again, q{SELECT last_end = 'released' FROM leases WHERE name = 'job'}, 5), 'which releases the lease of the session that has gone');
	log_is_quiet($node, $log, 'closed and renamed');
	$again->quit;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
