# The maintenance script of doc/attach.md holds its lease as long as it works, even for longer than the ttl.
# The next node gets the lease as soon as the script ends, also after an error.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Keeper;
use Lease::Examples;
use Lease::Queue qw(acquire queued);
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('readme', deadlock_timeout => '50ms');
my $look = Lease::Session->connect($node);
my $log = new_log($node);
my $file = $node->basedir . '/maintenance.sql';

my ($script) = examples('psql/maintenance.sql');
like($script, qr/lease_acquire.*lease_attach/s, 'the page shows a maintenance script');
is($script =~ s/'30 s'/'1 s'/, 1, 'with a ttl, which is short here');
append_to_file($file, $script);

# The work takes longer than the ttl.
$look->must(q{
	CREATE FUNCTION slow(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
	BEGIN
		PERFORM pg_sleep(0.02);
		RETURN n;
	END $$;
	CREATE TABLE events (n int);
	CREATE INDEX ON events (slow(n));
	INSERT INTO events SELECT generate_series(1, 25)});

sub start
{
	my $p = { out => '', err => '' };
	$p->{run} = IPC::Run::start([ 'psql', '-Xqf', $file, '-d', $node->connstr('postgres') ],
		'<', \undef, '>', \$p->{out}, '2>', \$p->{err});
	return $p;
}

sub until_attached
{
	return eventually($look, q{SELECT count(*) = 1 FROM leases WHERE state = 'held' AND session_pid IS NOT NULL}, 10);
}

# Two nodes, one after the other.
my $start = time;
my $one = start();
ok(until_attached(), 'the first has it, bound to its session');
my $two = start();
queued($look, 1);
$_->{run}->finish for $one, $two;
is("$one->{err}$two->{err}", '', 'both end without a message');
is(join(' ', map { $_->{run}->full_result >> 8 } $one, $two), '0 0', 'and well');
unlike("$one->{out}$two->{out}", qr/another node/, 'each had its turn');
is($look->must('SELECT grants, takeovers, min_margin > interval \'0\' FROM leases'), '2|0|t', 'two tenures, none of which lapsed, with renewals');
cmp_ok(time - $start, '>', 2, 'though the work took longer than the ttl');
ok(eventually($look, q{SELECT state = 'free' AND last_end = 'released' FROM leases}, 3), 'nothing is left to release');

# The script fails, is killed during a statement, or cannot get the lease in time.
$look->must('ALTER TABLE events RENAME TO elsewhere');
my $failing = start();
$failing->{run}->finish;
is($failing->{run}->full_result >> 8, 3, 'an error ends it');
like($failing->{err}, qr/"events" does not exist/, 'with its message');
ok(eventually($look, q{SELECT state = 'free' AND last_end = 'released' FROM leases}, 3), 'and the lease is released');
$look->must('ALTER TABLE elsewhere RENAME TO events');
{
	local $ENV{PGOPTIONS} = '-c client_connection_check_interval=100ms';
	my $killed = start();
	ok(until_attached(), 'one is at work');
	my $next = Lease::Session->connect($node);
	acquire($next, 'maintenance', 'next', '1 h');
	queued($look, 1);
	$start = time;
	$killed->{run}->kill_kill(grace => 0);
	like($next->got(10), qr/^\d{16}$/, 'killed, with client_connection_check_interval: the next one has it');
	cmp_ok(time - $start, '<', 2, 'soon');
	$start = time;
	append_to_file("$file.short", $script =~ s/'1 h'/'200 ms'/r);
	$file = "$file.short";
	my $late = start();
	$late->{run}->finish;
	is($late->{out} =~ s/\n//r, 'another node held the lease for an hour', 'one that waits in vain says so');
	is($late->{run}->full_result >> 8, 0, 'and ends well');
	$next->quit;
}
log_is_quiet($node, $log, 'maintenance', qr/"events" does not exist|connection to client lost/);

$node->stop;
done_testing();
