# The decisions of dist_lock_schedule(), on a clock that the test sets. The conformance scenarios test the loops around it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Node;
use Lease::Session;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('schedule', timezone => 'UTC', autovacuum => 'off');
my $db = Lease::Session->connect($node, timezone => 'Pacific/Auckland');    # The session's zone must not matter.
my %job;    # the arguments of the current job, as SQL
my $open_key;

sub new_job
{
	my ($name, %options) = @_;
	%job = (name => $name, every => '1 day', zone => 'Europe/Berlin', start => '03:00', attempts => 3, retry_after => undef, within => undef, %options);
	$_ = defined ? "'$_'" : 'NULL' for values %job;
	$open_key = 'NULL';
	return;
}

sub call { my ($owner, $key) = @_; return 'dist_lock_schedule(' . join(', ', @job{qw(name every zone start attempts retry_after within)}, $owner, $key) . ')' }

# Asks as a library does, at that time. The clock runs on, so a sleep is rounded up to a multiple of five seconds.
sub look
{
	my ($time) = @_;
	$clock->set_to($time) if $time;
	my %result;
	@result{qw(due key sleep warning open_key)} =
	  split /\|/, $db->must('SELECT due, key, ceil(seconds / 5) * 5, warning, open_key FROM ' . call('NULL', $open_key)), -1;
	$open_key = "'$result{open_key}'";
	return \%result;
}

sub is_due
{
	my ($time, $key, $title) = @_;
	return is_deeply([ @{ look($time) }{qw(due key warning)} ], [ 't', $key, '' ], $title);
}

sub sleeps
{
	my ($time, $seconds, $warning, $title) = @_;
	my $result = look($time);
	$result->{warning} =~ s/ of lease "\w+"//;
	return is_deeply([ @$result{qw(due sleep warning)} ], [ 'f', $seconds, $warning ], $title);
}

sub start_run { my ($ttl) = @_; return $db->must("SELECT lease_try_once_per($job{name}, 'a', '$ttl', " . join(', ', @job{qw(every zone start attempts)}) . ')') }

sub end_run
{
	my ($succeeded) = @_;
	return $db->must("SELECT lease_run_finish($job{name}, lease_token($job{name}, 'a'), $succeeded); SELECT lease_release($job{name}, 'a')");
}

sub run { my ($succeeded) = @_; start_run('1 h'); return end_run($succeeded) }

new_job('daily');
is_due('2030-01-10 12:00', '2030-01-10T03:00:00', 'a new job is due immediately');
run('true');
sleeps(undef, 55, '', 'after a success, it looks about once a minute');
$db->must(q{SELECT lease_run_forget('daily', '2030-01-10T03:00:00')});
is_due(undef, '2030-01-10T03:00:00', 'it notices a forgotten run');
run('true');
sleeps('2030-01-11 01:59:40', 20, '', 'it waits for the true start, although the key has changed');
is_due('2030-01-11 02:00:00', '2030-01-11T03:00:00', 'and is then due');

run('false');
$db->must(q{UPDATE dist_lock_run SET finished_at = '2030-01-11 02:00:05Z' WHERE NOT succeeded});
sleeps('2030-01-11 02:04:40', 25, '', 'the default pause is at most five minutes');
is_due('2030-01-11 02:05:06', '2030-01-11T03:00:00', 'a retry is due after it');
start_run('30 s');
sleeps(undef, 30, '', 'during an attempt, it sleeps until the lease could expire');
$db->must(q{UPDATE dist_lock_run SET started_at = '2030-01-11 02:05:10Z' WHERE succeeded IS NULL});
sleeps('2030-01-11 02:10:00', 10, '', 'the pause after a lost attempt counts from its start');
$clock->set_to('2030-01-11 02:11');
run('false');
sleeps(undef, 55, 'key "2030-01-11T03:00:00" is skipped, because it has no attempts left', 'the last failure is reported');
sleeps(undef, 55, '', 'only once');
is_due('2030-01-12 02:00:00', '2030-01-12T03:00:00', 'and not again in the next period');
sleeps('2030-01-15 12:00', 0,
	'key "2030-01-12T03:00:00" is skipped, because the lease or the server was unavailable until its period ended; later keys that are skipped: 2',
	'periods that the caller has missed are reported');
is_due(undef, '2030-01-15T03:00:00', 'and are not made up');

start_run('10 days');
sleeps('2030-01-16 12:00', 55, 'key "2030-01-16T03:00:00" is delayed, because the lease is still held', 'a run that outlasts its period delays the next');
$clock->set_to('2030-01-17 12:00');
end_run('true');
sleeps(undef, 0, 'key "2030-01-16T03:00:00" is skipped, because the run of key "2030-01-15T03:00:00" has outlasted its period', 'or makes it be skipped');
run('false');
look();
sleeps('2030-01-18 12:00', 0, 'key "2030-01-17T03:00:00" is skipped, because its period has ended without a successful attempt', 'a retry that never came is reported');
$db->must(q{SELECT lease_try('daily', 'a', '1 h'); SELECT lease_release('daily', 'a', '20 s')});
sleeps(undef, 20, 'key "2030-01-18T03:00:00" is delayed, because the lease is paused by keep', 'a pause by keep is awaited');

new_job('lost');
$clock->set_to('2030-01-19 01:00');
look();
start_run('2 h');
look('2030-01-19 02:30');
is_deeply([ @{ look('2030-01-19 03:30') }{qw(due warning)} ],
	[ 't', 'key "2030-01-18T03:00:00" of lease "lost" is skipped, because its run was lost after its period' ], 'a run that is lost too late for a retry is reported');

new_job('window', within => '5 min');
is_due('2030-01-20 02:04:00', '2030-01-20T03:00:00', 'a job is due within its window');
run('false');
sleeps(undef, 30, '', 'the default pause is a tenth of the window');
sleeps('2030-01-20 02:05:00', 55, 'key "2030-01-20T03:00:00" is skipped, because the time that the option within allows has passed', 'no retry starts after it');
sleeps(undef, 55, '', 'which is reported once');

new_job('window', every => '12 h');
sleeps(undef, 55, 'key "2030-01-20T03:00:00" is skipped, because it was recorded with a period of 1 day', 'a new period length skips a key that has run');
is_due('2030-01-20 14:00', '2030-01-20T15:00:00', 'and works from the next one');

new_job('holder', retry_after => '1 min');
my $key = look()->{key};
my $is_due_for_holder = 'SELECT due FROM ' . call(q{'a'}, "'$key'");
$db->must(q{SELECT lease_try('holder', 'a', '10 days')});
is($db->must($is_due_for_holder), 't', q{the caller's own lease is no obstacle});
start_run('10 days');
is($db->must($is_due_for_holder), 't', 'a start may be repeated');
end_run('false');
$db->must(q{SELECT lease_try('holder', 'a', '10 days')});
is($db->must($is_due_for_holder), 'f', 'the pause is checked under the lease');
$clock->set_to('2030-01-21 02:00');
is($db->must($is_due_for_holder), 'f', 'and so is the end of the period');

# In Berlin, 02:30 does not exist on March 31, and exists twice on October 27.
new_job('spring', start => '02:30');
$clock->set_to('2030-03-30 12:00');
run('true');
sleeps('2030-03-31 00:59:40', 55, '', 'before summer time begins, the job sleeps');
sleeps('2030-03-31 01:29:40', 20, '', 'a start that the change skips moves by an hour');
is_due('2030-03-31 01:30:00', '2030-03-31T02:30:00', 'and the job runs that day');
run('true');
sleeps('2030-04-01 00:29:40', 20, '', 'the next day begins on time');

new_job('autumn', start => '02:30');
$clock->set_to('2030-10-26 12:00');
run('true');
sleeps('2030-10-27 00:29:40', 20, '', 'when summer time ends, the job waits for the first 02:30');
is_due('2030-10-27 00:30:00', '2030-10-27T02:30:00', 'and runs then');
run('true');
sleeps("2030-10-27 $_", 55, '', "and not again at $_ UTC") for '01:00:00', '01:29:40', '01:30:00';
sleeps('2030-10-28 01:29:40', 20, '', 'the next day begins 25 hours later');

new_job('monthly', every => '1 month', start => '27 days 03:00');
is_due('2031-02-01', '2031-01-28T03:00:00', 'a monthly job catches up');
run('true');
sleeps('2031-02-28 01:59:40', 20, '', 'and waits for its day in February');
is_due('2031-02-28 02:00:00', '2031-02-28T03:00:00', 'on which it is due');
like(look('2031-06-01')->{warning}, qr/^key "2031-02-28T03:00:00" .* skipped: 2$/, 'missed months are counted');

for my $bad ({ within => '0' }, { retry_after => '-1 s' }, { retry_after => '1 day' }, { retry_after => '1 h', within => '1 h' },
	{ attempts => 0 }, { zone => 'Europe/Nowhere' }, { zone => undef }, { every => '0' })
{
	new_job('bad', %$bad);
	is($db->query('SELECT ' . call('NULL', 'NULL')), '22023', 'refused: ' . join ', ', map { "$_ $job{$_}" } sort keys %$bad);
}

# Returns the pages of the table of runs and its indexes that the calls read, also once they have generic plans.
sub pages_read
{
	my ($since) = @_;
	my $pages = q{SELECT sum(pg_stat_get_xact_blocks_fetched(oid)) FROM pg_class WHERE relname ~ '^dist_lock_run'};
	$db->must('BEGIN');
	my $before = $db->must($pages);
	$db->must('SELECT ' . call('NULL', $since)) for 1 .. 10;
	my $read = $db->must($pages) - $before;
	$db->must('COMMIT');
	return $read / 10;
}

new_job('history', every => '1 min', start => '0');
$db->must(q{SELECT lease_try('history', 'a', '1 s')});
$clock->set_to('2032-01-01');
$db->must(<<'SQL');
INSERT INTO dist_lock_run (name, key, attempt, token, owner, started_at, finished_at, succeeded, period, period_start, period_end)
SELECT 'history', to_char(t AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS'), 1, i, 'a', t, t, true, '1 min', t, t + '1 min'
  FROM generate_series(1, 500000) AS i, LATERAL (SELECT timestamptz '2031-12-31 23:55Z' - i * interval '1 min') AS s (t)
SQL
for my $statistics ('without', 'with')
{
	cmp_ok(pages_read('NULL'), '<', 30, "$statistics statistics, a look reads few pages of 500,000 runs");
	cmp_ok(pages_read(q{'2031-12-31T23:50:00'}), '<', 100, 'also if it reports skipped periods');
	$db->must('ANALYZE dist_lock_run');
}

$db->end;
done_testing();
