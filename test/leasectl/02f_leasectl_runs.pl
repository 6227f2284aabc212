# leasectl run --once and --once-per do a job once, retry it after a failure, and put it on record.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use Lease::Relay;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('runs');
my $dir = $node->basedir;

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns status, output and messages in one text.
sub leasectl { my @args = @_; return join '|', Lease::Ctl::run($node, @args) }

sub history
{
	my ($name) = @_;
	return sql("SELECT string_agg(concat_ws(': ', state, detail), '; ' ORDER BY started_at) FROM lease_runs WHERE name = '$name'");
}

sub holder
{
	my @args = @_;
	my $run = Lease::Ctl::start($node, 'run', @args);
	$run->prints(qr/^on$/) or die $run->err;
	return $run;
}

my @tell = ('sh', '-c', 'echo "$LEASE_RUN_KEY/$LEASE_RUN_ATTEMPT"');
my @twice = qw(--once k --attempts 2);

sub waiter
{
	my ($name, @options) = @_;
	my $run = Lease::Ctl::start($node, 'run', $name, '--wait', '5min', @options, @tell);
	$node->poll_query_until('postgres', "SELECT waiters = 1 FROM leases WHERE name = '$name'") or die $run->err;
	return $run;
}

is(leasectl('run', 'job', '--once', q{it's $1}, @tell), "0|it's \$1/1\n|", 'the command gets its key and attempt');
is(leasectl('run', 'job', '--once', q{it's $1}, '-E', 9, @tell), '0||', 'a key that has succeeded gives status 0 and no output');
is(sql('SELECT grants FROM leases'), 1, 'a key that has succeeded takes no lease');
is(leasectl('run', 'job', @twice, 'sh', '-c', "exit $_"), "$_||", "a failed attempt exits with the command's $_") for 3, 4;
my $used_up = qq{leasectl: the key "k" of "job" has used up its attempts (--attempts 2); to let it run again: leasectl forget "job" "k"\n};
is(leasectl('run', 'job', @twice, @tell), "75||$used_up", 'a key without attempts left gives the status of a conflict, and the way on');
is(leasectl('run', 'job', @twice, '-E', 9, @tell), "9||$used_up", 'also with another status');
like(leasectl('doctor'), qr/^warning +runs +"job": the last run failed \(exit status 4\): attempt 2 for the key "k", .*; check the job's log, and if no attempts are left, use leasectl forget to let the key run again$/m, 'doctor shows a failed last run');
is(leasectl(qw(run job --once k --attempts 3 --also a --note n), @tell), "0|k/3\n|", 'a higher limit allows another attempt');
like(leasectl('doctor'), qr/^ok +runs /m, 'a success ends the warning of doctor');

for my $case ([ '15min', q{'15 min', NULL, '0'} ], [ '1d --zone Europe/Berlin --start 03:00', q{'1 day', 'Europe/Berlin', '3 h'} ],
	[ '1week --zone UTC --start 2d3h', q{'1 week', 'UTC', '2 days 3 h'} ], [ 'P1M --zone Asia/Tokyo', q{'1 month', 'Asia/Tokyo', '0'} ])
{
	my ($options, $arguments) = @$case;
	my $before = sql("SELECT lease_period($arguments)");
	my $result = leasectl('run', $options, '--once-per', split(' ', $options), @tell);
	my $after = sql("SELECT lease_period($arguments)");
	like($result, qr{^0\|(?:\Q$before\E|\Q$after\E)/1$}m, "--once-per $options has the key of lease_period");
}

like(leasectl(qw(runs job --limit 2)), qr/\A0\|NAME +KEY +ATTEMPT +STATE +STARTED +DURATION +OWNER +DETAIL\njob +k +3 +succeeded .*\njob +k +2 +failed .*status 4\n\|\z/,
	'runs lists the newest runs of a job');
is_deeply(decode_json((Lease::Ctl::run($node, qw(runs --json --limit 0)))[1]), decode_json(sql('SELECT json_agg(r ORDER BY started_at DESC)
	FROM (SELECT name, key, attempt, state, token, started_at, finished_at, owner, detail FROM lease_runs) AS r')),
	'runs --json prints the view lease_runs');

my %cause = (
	'--once-per 1d' => '--once-per: a period of more than one hour needs a time zone; add --zone, for example --zone Europe/Berlin or --zone UTC$',
	'--once-per 1d --zone Mars/Olympus' => 'Mars/Olympus', '--once-per 0' => 'period|every', '--once-per 1M' => 'invalid period',
	'--once ' . 'k' x 256 => '255', '--once=' => 'key', '--once k --attempts 0' => 'invalid number', '--once k --once-per 1h' => 'together',
	'--attempts 2' => 'needs --once', '--once k --zone UTC' => 'needs --once-per', '--once k --within 1h' => 'needs --once-per',
	'--once-per 1h --within 0' => 'more than 0', '--timeout 0' => 'more than 0', '--retry-after 1h' => 'needs --once',
	'--once k --retry-after 1h' => 'needs --attempts', '--once-per 1h --within 5min --attempts 2 --retry-after 5min' => 'less than --within',
	map { ("--once-per 1h --start $_" => 'invalid time') } qw(soon 3 0300 3.30));
like(leasectl('run', 'bad', split(' '), @tell), qr/^64\|\|.*(?:$cause{$_})/, substr($_, 0, 70) . ' is refused with its cause') for sort keys %cause;
like(leasectl(qw(run bad --once k), $_->[0]), qr/^$_->[1]\|\|.*could not run/, "a command that cannot run gives $_->[1]") for [ 'no-such-program', 127 ], [ $dir, 126 ];
is(sql(q{SELECT count(*) FROM leases WHERE name = 'bad'}) . history('bad'), 0, 'bad input takes no lease and uses no attempt');

my $first = holder('slow', @twice, Lease::Ctl::until_file("$dir/end"));
is(leasectl('run', 'slow', @twice, @tell), '75||', 'a job that still runs elsewhere is a conflict');
my $next = waiter('slow', @twice);
append_to_file("$dir/end", '');
is($first->status . $next->status . $next->out . $next->err, '00', 'a waiting machine does not repeat a success');
is(sql(q{SELECT state FROM leases WHERE name = 'slow'}), 'free', 'a machine that has waited in vain releases the lease');

# Returns a command that handles TERM and INT by this action.
sub handler { my ($action) = @_; return ('sh', '-c', "exec 2>&-; trap '$action' TERM INT; echo on; while :; do sleep 0.05; done") }

for my $case ([ 'TERM', '-', 143, 143 ], [ 'TERM', 'exit 9', 9, 9 ], [ 'TERM', 'exit 0', 0, 'killed by 15' ], [ 'INT', 'exit 0', 0, 'killed by 2' ])
{
	my ($signal, $action, $status, $end) = @$case;
	$first = holder("$signal $status", @twice, handler($action));
	$next = waiter("$signal $status", @twice);
	$first->signal($signal);
	is(join(' ', $first->status, $next->status, $next->out), "$end 0 k/2\n", "$signal with status $status: leasectl ends with '$end', and a waiting machine retries");
	is(history("$signal $status"), "failed: interrupted, exit status $status; succeeded: exit status 0", "$signal with status $status is a failed run");
}
$first = holder('no run', handler('exit 0'));
$first->signal('TERM');
is($first->status . $first->err, 0, 'without a run, a command that handles TERM keeps its status 0');

is(leasectl(qw(run hung --once k --timeout 300ms), handler('exit 0')) . history('hung'),
	"124|on\n|leasectl: timed out after 300 ms, ending the command\nfailed: timed out, exit status 0", '--timeout is a failure, even with status 0');
like(leasectl(qw(run hung --timeout 300ms --grace 100ms), handler('')), qr/^124\|/, '--timeout kills a deaf command, also without a run');
is(leasectl(qw(run hung --timeout 1h true)), '0||', 'after a timeout the lease is free, and a quick command is not delayed');

$first = holder(qw(fenced --once k), Lease::Ctl::until_file("$dir/fenced"));
my $query = Lease::Session->connect($node);
$query->must(q{BEGIN; SELECT lease_fence(name, token) FROM leases WHERE name = 'fenced'});
append_to_file("$dir/fenced", '');
like($first->status . $first->err, qr/^0.*could not release "fenced", so it may stay held until it expires: .*to see whether an open transaction is blocking the release, run: leasectl waiters$/s,
	'a release that waits for a fence names the way on');
$query->quit;

# The last process of the group begins its work when the command has ended.
my @late_gzip = ('bash', '-c', 'seq 1000 > >(while kill -0 $$ 2>/dev/null; do sleep 0.02; done; sleep 0.1; gzip >"$0")', "$dir/archive.gz");
for my $options ([], [qw(--once k)])
{
	unlink "$dir/archive.gz";
	is(leasectl(qw(run archive --ttl 1h --grace 20min), @$options, @late_gzip) . (run_command([ 'zgrep', '-c', '', "$dir/archive.gz" ]))[0],
		'0||1000', "run @$options: the group may end by itself within --grace");
}
my @leaves = ('sh', '-c', 'sleep 600 & while kill -0 $$ 2>/dev/null; do sleep 0.02; done && echo on && wait & exit 0');
like(leasectl(qw(run left --once k --grace 100ms), @leaves) . history('left'),
	qr/^0\|.*has left processes behind.*\nsucceeded: exit status 0, remaining processes were killed\z/s, 'stderr and the detail tell of killed processes');
$first = holder(qw(impatience --once k --ttl 1h --grace 20min), @leaves);
$first->signal('TERM');
is($first->status . history('impatience'), '0succeeded: exit status 0, remaining processes were killed', 'TERM ends the time for remaining processes');
like(leasectl(qw(run loss --ttl 6s --grace 3s sh -c), q{psql -Xc "SELECT lease_break('loss')"; sleep 1.5; sleep 600 &}),
	qr/\A76(?!.*left processes).*lost the lease/s, 'a loss does not wait for remaining processes');

$first = holder('broken', @twice, '--ttl', '1h', Lease::Ctl::until_file("$dir/end"));
sql(q{SELECT lease_break('broken')});
append_to_file("$dir/end", '');
is($first->status . ' ' . history('broken'), '76 lost', 'a command that ends after the loss of its lease is no success');
like(leasectl('doctor'), qr/^warning +runs +"broken": the last run was lost/m, 'doctor shows a lost last run');

for my $options ('--once k', '--once-per 1year --zone UTC', '--once-per 1year --zone UTC --wait 1min')
{
	my @job = ("killed $options", split ' ', $options);
	$first = holder(@job, qw(--ttl 1h), Lease::Ctl::until_file("$dir/end"));
	$first->signal('KILL');
	$first->status;
	$next = $options =~ /--wait/ ? waiter(@job) : undef;
	sql("SELECT lease_break('$job[0]')");
	$next //= Lease::Ctl::start($node, 'run', @job, @tell);
	is($next->status . $next->out, 75, "$options: a job whose last attempt was killed is skipped");
	is(scalar(() = $next->err =~ /warning: .* its last attempt was interrupted/g), 1, "$options: with one warning");
}

sql(q{SELECT lease_try('fixed', 'other', '1 h')});
$next = waiter('fixed', '--once-per', '1s');
my $later = sql(q{SELECT lease_period('1 s') FROM pg_sleep(1)});
sql(q{SELECT lease_release('fixed', 'other')});
ok($next->status eq '0' && $next->out =~ /^\d/ && $next->out lt $later, 'the key is fixed before the wait');

leasectl(qw(run own --once k sh -c), q{psql -Xc "SELECT lease_run_finish('own', $LEASE_TOKEN, true, 'mine')"; exit 1});
is(history('own'), 'succeeded: mine', 'an end that the command has recorded itself stays');
my $finish = q{psql -XAtc "SELECT lease_run_finish('$LEASE_NAME', $LEASE_TOKEN, $0)" >/dev/null};
is(leasectl(qw(run own --once true sh -c), $finish, 'true'), '0||', 'a success that the command has recorded gives status 0');
like(leasectl(qw(run own --once false sh -c), $finish, 'false'), qr/^1\|\|.*exited with 0, but .* was already recorded as failed; for the reason, run: leasectl runs "own"$/, 'a failure on record never gives status 0');
like(leasectl(qw(run own --once gone psql -Xqc), q{DELETE FROM dist_lock_run WHERE key = 'gone'}), qr/^69\|\|.*could not record the end/,
	'a missing record never gives status 0');
sql('CREATE ROLE before LOGIN');
like(leasectl(qw(run renamed --once k -U before psql -Xqc), 'ALTER ROLE before RENAME TO after') . history('renamed'),
	$ENV{HOSTED} ? qr/^(?:0\|.*succeeded|[1-9].*could not record)/s : qr/^0\|\|succeeded/, 'with a renamed role, the status tells what is on record');

my $relay = Lease::Relay->new($node);
for my $call (qw(lease_run_start lease_run_finish))
{
	$relay->order("swallow $call(_per)?\\(");
	is(leasectl('run', $call, qw(--once k), @tell, { PGHOST => '127.0.0.1', PGPORT => $relay->{port} }) . history($call),
		"0|k/1\n|succeeded: exit status 0", "a lost answer to $call costs neither the attempt nor the record");
}
$relay->stop;

$first = holder('crash', qw(--once k --ttl 1h), Lease::Ctl::until_file("$dir/end"));
$next = holder('impatient', qw(--once k --ttl 1h), Lease::Ctl::until_file("$dir/end"));
$node->stop('immediate');
append_to_file("$dir/end", '');
Lease::Ctl::wait_for(sub { Lease::Ctl::processes($node) == 2 }) or die 'the commands and their guards do not end';
$next->signal('TERM');
like($next->status . $next->err, qr/^69.*could not record the end of attempt 1/s, 'TERM ends the wait for a server that could record the success');
$node->start;
is($first->status . ' ' . history('crash'), '0 succeeded: exit status 0', 'a success during an outage is recorded after it');

subtest 'a key that looks like a period' => sub {
	my $warning = qr/leasectl: warning: key "1d" of lease "mistaken" looks like a period, [^\n]*--once-per[^\n]*\n/;
	my $winner = holder(qw(mistaken --once 1d), Lease::Ctl::until_file("$dir/end"));
	my $loser = waiter(qw(mistaken --once 1d));
	append_to_file("$dir/end", '');
	like($winner->status . $winner->err, qr/\A0$warning\z/, "works, with the server's warning");
	like($loser->status . $loser->out . $loser->err, qr/\A0$warning\z/, 'a run that checks the key several times prints it once');
	like(leasectl(qw(run mistaken --once 1d), @tell), qr/\A0\|\|$warning\z/, 'a skipped run repeats it');
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
