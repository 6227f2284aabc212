# The keeper on a server whose clock is changed. If the clock is set back, the keeper still exits. The test
# also sets the clock forward by a minute, to check a keeper whose rounds have failed for so long.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use PostgreSQL::Test::Utils;
use Test::More;

# The offset that test/chaos/preload/clock.cpp reads, in microseconds.
my $offset = PostgreSQL::Test::Utils::tempdir() . '/offset';
append_to_file($offset, pack 'q', 0);

sub set_clock
{
	my ($seconds) = @_;
	open my $file, '+<:raw', $offset or die $!;
	syswrite $file, pack 'q', $seconds * 1_000_000 or die $!;
	close $file;
	return;
}

local $ENV{CHAOS_SHARED} = $offset;
local $ENV{LD_PRELOAD} = "$FindBin::Bin/../../../build/chaos/clock.so";
my $node = Lease::Node::make('clock');
delete $ENV{LD_PRELOAD};
my $look = Lease::Session->connect($node);
set_clock(3600);
cmp_ok($look->must('SELECT extract(epoch FROM clock_timestamp())'), '>', time + 3000, 'the clock can be set');

# Sets the clock back while the keeper waits for new attached leases.
my $session = Lease::Session->connect($node);
attached($session, '1 h', 'a');
$session->quit;
ok(eventually($look, q{SELECT session_pid IS NULL FROM dist_lock}, 5), 'released');
sleep 0.2;
set_clock(0);
ok(gone($look, 7), 'the clock is set back by an hour: the keeper leaves all the same');

# All rounds fail for more than a minute.
$look->must('CREATE DATABASE app');
$session = Lease::Session->connect($node, database => 'app');
$session->must('CREATE EXTENSION lease');
attached($session, '1 h', 'a');
my $keeper = keeper($session);

sub rounds_fail
{
	my ($clock) = @_;
	my $failure = qr/The INCREMENT, CACHE or CYCLE option of sequence "dist_lock_token" was changed/;
	my $log = new_log($node);
	$session->must('ALTER SEQUENCE dist_lock_token CYCLE');
	$node->wait_for_log($failure, $log);
	$log = new_log($node);
	set_clock($clock);
	$node->wait_for_log($failure, $log);
	sleep 0.1;
	return;
}
rounds_fail(100);
is(join(' ', keepers($session)), $keeper, 'a keeper that fails stays as long as there are sessions that may count on it');
$session->must(q{ALTER SEQUENCE dist_lock_token NO CYCLE; UPDATE dist_lock SET ttl = '1 min', expiry = clock_timestamp() + interval '4 s'});
ok(eventually($session, q{SELECT expiry > clock_timestamp() + interval '30 s' FROM dist_lock}, 5), 'and renews again when the cause is gone');
rounds_fail(200);
set_clock(-3600);
sleep 2.1;    # as long as it may pause
my $log = new_log($node);
sleep 1;
my $errors = () = slurp_file($node->logfile, $log) =~ /ERROR:/g;
cmp_ok($errors, '<', 8, 'the clock is set back while rounds fail: that does not fill the log');
set_clock(200);
$session->quit;
my $answer = $look->send('DROP DATABASE app')->answer;
is($answer->{message}, '', 'without other sessions, it does not delay DROP DATABASE');

$node->stop;
done_testing();
