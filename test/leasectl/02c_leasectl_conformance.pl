# leasectl doctor --conformance: each promise holds on this server. On a server whose row locks do nothing, or whose clock is set
# back, the command fails and names the broken promise.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Ctl;
use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use Lease::Unlocked;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

# The offset of the server's clock that test/chaos/preload/clock.cpp reads, in microseconds.
my $offset = PostgreSQL::Test::Utils::tempdir() . '/offset';
append_to_file($offset, pack 'q', 0);
my $node;
{
	local $ENV{CHAOS_SHARED} = $offset;
	local $ENV{LD_PRELOAD} = "$FindBin::Bin/../../build/chaos/clock.so";
	$node = Lease::Node::make('conformance');
}

sub start { my ($database, @args) = @_; return Lease::Ctl::start($node, 'doctor', '--conformance', @args, { PGDATABASE => $database, PGAPPNAME => 'conformance' }) }
sub leases { my ($database) = @_; return $node->safe_psql($database // 'postgres', 'SELECT count(*) FROM dist_lock') }
sub verdicts { my ($run) = @_; return { $run->out =~ /^(?:ok|broken|skipped) +(\S+) +(.*)$/mg } }
sub names { my ($run, $result) = @_; return join ' ', sort $run->out =~ /^$result +(\S+) /mg }

my @promises = sort qw(one-holder tokens failed-try expiry fence release rollback all-or-none clock);

# Several checks at once do not disturb each other.
$node->safe_psql('postgres', q{CREATE ROLE app LOGIN; CREATE DATABASE unlocked; CREATE DATABASE old});
$node->safe_psql('old', q{CREATE EXTENSION lease VERSION '1.0'});
Lease::Unlocked::create($node, 'unlocked', 'public');
my $run = start('postgres', '--seed', 7);
my $app = start('postgres', '-U', 'app', '--json');
my $old = start('old');
is($run->status(120), 0, 'status 0') or diag($run->out, $run->err);
is(names($run, 'ok'), "@promises", 'each promise holds');
is($run->err, "leasectl: testing the guarantees with 8 sessions and --seed 7, which takes about 5 seconds\n", 'first it says how long it takes');
is($app->status(120), 0, 'a role without privileges: status 0') or diag($app->out, $app->err);
is_deeply([ map { $_->{result} } @{ decode_json($app->out) } ], [ ('ok') x 9 ], '--json');
like($app->err, qr/could not delete the test leases whose names begin with "doctor [^"]+": permission denied for table dist_lock; leasectl purge can delete them later$/m, 'it tells that rows are left');
is($node->safe_psql('postgres', q{SELECT string_agg(DISTINCT state, ' ') FROM leases}), 'free', 'all of free leases');
is($old->status(120), 0, 'version 1.0: status 0') or diag($old->out, $old->err);
is(names($old, 'skipped'), 'all-or-none', 'without the functions that it does not have');
is(leases('old'), 0, 'no row is left');

# A planted fault
my $unlocked = start('unlocked');
is($unlocked->status(120), 1, 'a server whose row locks do nothing: status 1');
my $broken = names($unlocked, 'broken');
like($broken, qr/\b$_\b/, "$_ is broken") for 'fence', 'one-holder', 'release';
like($unlocked->out, qr/^broken +one-holder +at most one owner holds a lease: \d owners held the lease at the same time in round \d+$/m, 'the line tells what has happened');
is(names($unlocked, 'ok'), 'clock expiry rollback tokens', 'the other promises hold');
is(leases('unlocked'), 0, 'no row is left');

# The clock is set back.
$node->safe_psql('postgres', 'DELETE FROM dist_lock');
my $clock = start('postgres');
ok($node->poll_query_until('postgres', q{SELECT count(*) > 0 FROM dist_lock}), 'while it works');
open my $file, '+<:raw', $offset or die $!;
syswrite $file, pack 'q', -3_000_000 or die $!;
close $file;
is($clock->status(120), 1, 'the clock is set back: status 1');
like($clock->out, qr/^broken +clock +the server's clock does not jump: it has jumped by (?:3|2\.\d+) s$/m, 'which it reports');
is(leases(), 0, 'a check that has found a jump of the clock leaves no row');

# It is interrupted.
my $sessions = q{FROM pg_stat_activity WHERE application_name = 'conformance'};
my $interrupted = start('postgres');
ok($node->poll_query_until('postgres', q{SELECT count(*) > 0 FROM dist_lock}), 'while it works');
$interrupted->signal('TERM');
is($interrupted->status, 143, 'TERM ends it');
is(leases(), 0, 'no row is left');
ok($node->poll_query_until('postgres', "SELECT count(*) = 0 $sessions"), 'nor a session');
is(Lease::Ctl::start($node, 'doctor', '--seed', 'x')->status, 64, 'an invalid seed');

# A trigger delays the first grant of a check while the test holds an advisory lock.
my $look = Lease::Session->connect($node);
$look->must(q{
	CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NEW; END';
	CREATE TRIGGER delay BEFORE INSERT ON dist_lock FOR EACH ROW EXECUTE FUNCTION delay();
	SELECT pg_advisory_lock(1)});

sub start_delayed
{
	my $delayed = start('postgres', '--seed', 7);
	eventually($look, q{SELECT count(*) > 0 FROM pg_locks WHERE locktype = 'advisory' AND objid = 1 AND objsubid = 1 AND NOT granted}) or die 'no try is delayed';
	return $delayed;
}

my $canceled = start_delayed();
$canceled->signal('TERM');
is($canceled->status(9), 143, 'TERM cancels a delayed try, so the check does not wait 10 s for it');
ok(eventually($look, "SELECT count(*) = 0 $sessions"), 'the session of the canceled try ends');

# A stopped postmaster delivers no cancel request, so the try commits.
my $overtaken = start_delayed();
my $postmaster = Lease::Node::postmaster($node);
kill STOP => $postmaster;
$overtaken->signal('TERM');
ok(!$overtaken->ends(1), 'after TERM, the check waits for a try that it could not cancel');
my $unlocked_at = time;
$look->must('SELECT pg_advisory_unlock(1)');
is($overtaken->status, 143, 'the check ends with status 143 when its try is answered');
cmp_ok(time - $unlocked_at, '>=', 1, 'leasectl gives its cancel requests a second before it exits');
ok(eventually($look, "SELECT count(*) = 0 $sessions AND state <> 'idle'"), 'no statement of the check is left');
kill CONT => $postmaster;
is(leases(), 0, 'a try that commits after TERM leaves no row');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
