# After a package upgrade, sessions with the library of 1.8, which updates rows without locking them first, share leases
# and the recovery period with new sessions.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Releases qw(install_extension_of need_sources);
use PostgreSQL::Test::Utils;
use Test::More;

my $paths = $ENV{LEASE_DEST} ? slurp_file($ENV{TEMP_CONFIG}) : '';
plan skip_all => 'it needs a server that loads an extension from another folder' if !$paths;
need_sources('1.8');
my $files = PostgreSQL::Test::Utils::tempdir();
install_extension_of('1.8', $files);
$paths =~ s{\Q$ENV{LEASE_DEST}\E}{$files}g;
my $node = Lease::Node::make('mixed', client_min_messages => 'error', $paths =~ /^(\w+) = '(.*)'$/mg);

sub session_with_library
{
	my $session = Lease::Session->connect($node);
	$session->must(q{SELECT lease_try('shared', 'all', '1 h')});
	return $session;
}

my @old = map { session_with_library() } 1 .. 2;
system_or_bail('cp', '-a', '--remove-destination', "$ENV{LEASE_DEST}/.", $files);
my ($look, @new) = map { session_with_library() } 1 .. 3;
$look->must('ALTER EXTENSION lease UPDATE');
is($old[0]->must('SHOW lease.version'), '1.8.0', 'the old sessions have kept their library');
isnt($new[0]->must('SHOW lease.version'), '1.8.0', 'the others have the new one');

# The counter is read and written in separate transactions, so a second holder would lose an increment.
$look->must(q{
	CREATE TABLE counter AS SELECT 0 AS n;
	CREATE PROCEDURE count_under_lease(me text) LANGUAGE plpgsql AS $$
	DECLARE
		seen int;
	BEGIN
		FOR i IN 1..300 LOOP
			LOOP
				ASSERT lease_renew('shared', 'all', '1 h');
				COMMIT;
				EXIT WHEN lease_try('counter', me, '1 h');
				COMMIT;
			END LOOP;
			SELECT n INTO seen FROM counter;
			COMMIT;
			UPDATE counter SET n = seen + 1;
			ASSERT lease_release('counter', me);
			COMMIT;
		END LOOP;
	END $$});
$_->send("CALL count_under_lease('$_->{pid}')") for @old, @new;
is($_->answer->{message}, '', 'a session competes without an error') for @old, @new;
is($look->must('TABLE counter'), 1200, 'the lease had one holder at a time');

for my $case ([ 'old to new', $old[0], $new[0] ], [ 'new to old', $new[0], $old[0] ])
{
	my ($direction, $from, $to) = @$case;
	$from->must("SELECT lease_try('$direction', 'from', '1 h')");
	waiting($look, $to, "CALL lease_acquire('$direction', 'to', '1 h')");
	is($from->must("SELECT lease_hand_over('$direction', 'from')"), 't', "$direction: a hand-over succeeds");
	like($to->got, qr/^\d{16}$/, 'the waiter gets its token');

	$from->must(q{ALTER SEQUENCE dist_lock_recovery RESTART; SET lease.recovery_grace = '1 h'});
	is($_->must(q{SELECT lease_try('free', 'me', '1 h')}), 'f', 'a recovery period refuses the lease') for $from, $to;
	is($to->must('SELECT lease_recovery_end()'), $from->must('SELECT lease_recovery_end()'), 'both libraries read the same end');
	$from->must('RESET lease.recovery_grace; ALTER SEQUENCE dist_lock_grace RESTART');
}

Lease::Node::unhurt($node);
done_testing();
