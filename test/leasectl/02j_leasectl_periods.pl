# No job is skipped or repeated in silence, and the answers of doc/jobs.md on steering a job hold. The test sets the
# server's clock.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clock;
use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('periods', timezone => 'UTC', fsync => 'on');
my $dir = $node->basedir;

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns status, output and messages in one text.
sub leasectl { my @args = @_; return join '|', Lease::Ctl::run($node, @args) }

sub warned { my ($check) = @_; return join "\n", leasectl('doctor') =~ /\bwarning +$check +(.*)/g }

# Starts a job at this time. Its command prints the key.
sub job_at
{
	my ($time, $line) = @_;
	$clock->set_to($time);
	return leasectl('run', split(' ', $line), 'sh', '-c', 'echo "$LEASE_RUN_KEY"');
}

my $daily = '--once-per 1d --zone UTC';

job_at('2041-05-01 00:10', 'both --once-per 1h');
like(job_at('2041-05-01 00:20', "both $daily"), qr/^64\|\|.*period of 01:00:00, not 1 day: .* own lease name/, 'a key with another length of period is refused, with cause and hint');

job_at('2041-05-01 01:15', "$_ $daily --start 01:15") for qw(moved careful);
like(job_at('2041-05-01 12:00', "moved $daily --start 02:15"), qr/^0\|2041-05-01T02:15:00\n\|leasectl: warning: [^\n]*"2041-05-01T01:15:00" has succeeded[^\n]*\n\z/,
	'after a changed start, a second run names the first, once');
like(job_at('2041-05-01 12:00', "careful $daily --start 02:15 --within 2h"), qr/^75\|\|.*too late/, 'with --within, a changed start does not repeat the day');
is(job_at('2041-05-02 02:15', "careful $daily --start 02:15 --within 2h"), "0|2041-05-02T02:15:00\n|", 'the next run is tomorrow');

sql('CREATE ROLE ours LOGIN; CREATE ROLE theirs LOGIN');
leasectl(qw(run shared -U theirs --once 2041-05-03T00:00:00 true));
like(job_at('2041-05-03 01:00', "shared $daily -U ours"), qr/^0\|\|leasectl: warning: [^\n]*unrelated role "theirs"[^\n]*\n\z/, 'a success of an unrelated role is told, once');

$clock->set_to('2041-05-04 00:00');
my $hung = Lease::Ctl::start($node, 'run', 'hung', split(' ', $daily), qw(--ttl 30d), Lease::Ctl::until_file("$dir/end"));
$hung->prints(qr/on/) or die $hung->err;
is(job_at('2041-05-05 23:00', "hung $daily") . warned('runs'), '75||', 'a run of less than two periods is not reported');
like(job_at('2041-05-07 00:00', "hung $daily"), qr/^75\|\|leasectl: warning: [^\n]*"2041-05-04T00:00:00" [^\n]*has lasted for[^\n]*\n\z/, 'a later start names a run that hangs, once');
like(warned('runs'), qr/^"hung": the run for the key "2041-05-04T00:00:00" has lasted for/, 'doctor names it, too');
append_to_file("$dir/end", '');
$hung->status;
sql(q{SELECT lease_try_once_per('frequent', 'me', '1 day', '1 min')});
$clock->set_to('2041-05-07 00:55');
is(warned('runs'), '', 'doctor waits for an hour, even for a short period');

job_at('2041-05-09 03:00', "ahead $daily");
sql(q{SELECT lease_try('dead', 'me', '30 s')});
is(job_at('2041-05-08 03:00', "ahead $daily"), '75||', 'a clock that was a day ahead blocks the lease');
my @cures = warned('clock') =~ /(leasectl .*)/g;
is("@cures", 'leasectl reopen "ahead" leasectl break "dead" leasectl forget "ahead" "2041-05-09T00:00:00"', 'doctor names the cures for times in the future');
leasectl(split ' ', s/^leasectl|"//gr) for @cures;
is(warned('clock') . job_at('2041-05-08 03:10', "ahead $daily") . job_at('2041-05-09 03:00', "ahead $daily"),
	"0|2041-05-08T00:00:00\n|0|2041-05-09T00:00:00\n|", 'after the cures, the job runs on both days');

# The answers of the FAQ.
my $report = "report $daily --start 03:00";
job_at('2041-06-01 03:00', "$report --within 2h");
leasectl(qw(forget report 2041-06-01T03:00:00));
is(job_at('2041-06-01 12:00', $report), "0|2041-06-01T03:00:00\n|", 'FAQ: run now');
job_at('2041-06-03 03:00', $report);
is(job_at('2041-06-03 12:00', 'report --once 2041-06-02T03:00:00 --attempts 9'), "0|2041-06-02T03:00:00\n|", 'FAQ: make up an older period');
leasectl(qw(purge report --older-than 0));
is(job_at('2041-06-03 13:00', $report), '0||', 'a purge after that does not repeat the current period');
sql(q{SELECT lease_try('report', 'still running', '1 h')});
my $pause = Lease::Ctl::start($node, split ' ', (text_of('doc/jobs.md') =~ /^\| Pause it\. \| `leasectl (.*?)`/m)[0]);
$node->poll_query_until('postgres', q{SELECT waiters = 1 FROM leases WHERE name = 'report'}) or BAIL_OUT($pause->err);
sql(q{SELECT lease_release('report', 'still running')});
is($pause->status, 0, 'FAQ: a pause waits for a running job');
is(job_at('2041-06-09 03:00', $report) . warned('clock'), '75||', 'FAQ: pause a job');
leasectl(qw(reopen report));
is(job_at('2041-06-09 03:10', $report), "0|2041-06-09T03:00:00\n|", 'FAQ: end the pause');
is(join('', map { job_at("2041-06-10 $_", 'twice --once-per 12h --zone UTC --start 03:00') } qw(03:00 14:00 15:00)),
	"0|2041-06-10T03:00:00\n|0||0|2041-06-10T15:00:00\n|", 'FAQ: twice a day');
is(join('', map { job_at("2041-06-11 $_", "uneven $daily --start $_ --within 2h") } qw(08:00 13:00)),
	"0|2041-06-11T08:00:00\n|0|2041-06-11T13:00:00\n|", 'FAQ: two lines for one job');
is(join('', map { job_at("2042-$_", 'last --once-per 1month --zone UTC') } '01-31 22:00', '02-28 22:00', '02-28 22:01'),
	"0|2042-01-01T00:00:00\n|0|2042-02-01T00:00:00\n|0||", "FAQ: the month's last day");

# The first and the last start of the catch-up line are in time, also on the days on which the clocks change.
my ($first_hour, $last_hour, $catch_up) = examples('nightly/catch-up.cron') =~ m{^\*/10 (\d+)-(\d+) \* \* \* \w+ leasectl run (.*) -- }m;
for my $time ("2042-03-30 $first_hour:00", "2042-03-31 $last_hour:50", "2042-10-26 $last_hour:50", "2042-10-27 $first_hour:00")
{
	is(job_at("$time Europe/Berlin", $catch_up), '0|' . substr($time, 0, 10) . "T03:00:00\n|", "the catch-up line does the job at $time");
}

# Growth.
sql(q{TRUNCATE dist_lock_run; INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded)
      SELECT 'job ' || i % 1100, i, 1, i, 'node', t, t, true FROM generate_series(1, 99999) AS i, CAST(now() - interval '31 days' AS timestamptz) AS t});
leasectl(qw(run zebra --once k false));
like(warned('runs'), qr/^"zebra": the last run failed/, 'doctor finds a failed job behind a thousand other names');
is(warned('purge'), '', 'doctor advises no purge of few rows');
sql(q{UPDATE dist_lock_run SET started_at = now() - interval '31 days' WHERE name = 'zebra'});
like(warned('purge'), qr/^at least 100,000 runs .*: leasectl purge --older-than 30d \(add --include-last to remove jobs that no longer run\)/,
	'doctor advises a purge of many old runs');
like(leasectl(qw(purge --older-than 30d)) . warned('purge'), qr/^0\|deleted \d+ leases and 98899 runs\n\|\z/, 'the purge ends that advice');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
