# Follows doc/operations.md in each situation that it describes. The first row of its table that matches is the cause.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use Lease::Queue;
use List::Util qw(first);
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('operations', streaming => 1, autovacuum => 'off');
my ($look, $job, $other) = map { Lease::Session->connect($node) } 1 .. 3;
my $page = text_of('doc/operations.md');
my $try = q{SELECT 1 / lease_try('nightly-report', 'node-a', '1 h')::int};
my $release = q{SELECT lease_release('nightly-report', 'node-a')};
my $fence = q{BEGIN; SELECT lease_fence('nightly-report', lease_token('nightly-report', 'node-a'))};

# Runs the queries of the page, and returns their results by name.
sub inspect
{
	my ($lease, $run, $waiters, $recovery) = map { $look->must($_) } split /\n/, examples('operations/inspect.sql');
	my %seen = (run => $run, waiters => $waiters, recovery => $recovery);
	@seen{qw(state owner remaining session_pid acquired_at)} = (split(/\|/, $lease, -1), ('') x 5);
	return \%seen;
}

# Each row of the table, by the beginning of its first cell. It sees the results in $_, with the look before and the time when the job was due.
my %matches = (
	'`held`, with a'      => sub { $_->{state} eq 'held' && $_->{session_pid} },
	'`held`, and `remaining` rises' => sub { $_->{state} eq 'held' && $_->{remaining} gt $_->{before}{remaining} },
	'`held`, and `remaining` only'  => sub { $_->{state} eq 'held' && $_->{remaining} lt $_->{before}{remaining} },
	'The current period'  => sub { $_->{run} =~ /^today\|(\d\|succeeded|2\|)/ },
	'`cooling`'           => sub { $_->{state} eq 'cooling' },
	'an `ends_at`'        => sub { $_->{recovery} },
	'a `busy` or `fence`' => sub { $_->{waiters} =~ /^(busy|fence)/m },
	'`acquired_at` is'    => sub { $_->{acquired_at} gt $_->{due} },
	'`free` or `expired`' => sub { $_->{state} =~ /free|expired/ },
	'no row'              => sub { !$_->{state} });
my ($table) = $page =~ /^\| result \| cause \|.*\n.*\n((?:\|.*\n)+)/m;
my @rows = map { [ split / \| / ] } $table =~ /^\| (.*)/mg;
my $due;

sub cause_is
{
	my ($situation, $expected, $between_looks) = @_;
	my $before = inspect();
	$job->must($between_looks) if $between_looks;
	my $seen = { %{ inspect() }, before => $before, due => $due };
	for my $row (@rows)
	{
		my $beginning = first { index($row->[0], $_) == 0 } keys %matches;
		return like($row->[1], $expected, $situation) if first { $matches{$beginning}->() } $seen;
	}
	return fail("$situation: no row matches");
}

sub next_day { $due = $look->must('SELECT clock_timestamp()'); return }

next_day();
cause_is('a wrong name', qr/No process has taken/);
$job->must("BEGIN; $try");
cause_is('a first grant without a commit', qr/open transaction/);
$job->must('COMMIT');
cause_is('a holder that does not renew', qr/is dead/);
cause_is('a holder that renews', qr/running and renewing/, q{SELECT lease_renew('nightly-report', 'node-a', '2 h')});
$other->must($fence);
cause_is('a holder in a fenced transaction', qr/running and renewing/, q{SELECT lease_renew('nightly-report', 'node-a', '3 h')});
$job->must(q{SELECT lease_renew('nightly-report', 'node-a', '1 us')});
cause_is('a fence that outlasts its lease', qr/open transaction/);
is($look->must(scalar examples('operations/end-session.sql')), "$other->{pid}|t", 'the page ends that session');
$other = Lease::Session->connect($node);
nothing_left($look, 'its fence is gone');
cause_is('a job that has lost its lease', qr/has started/);
$job->must(qq{$try; SELECT lease_attach('nightly-report', 'node-a')});
cause_is('a healthy attached job', qr/running in that session/);
$job->must($release);
cause_is('a finished job without runs', qr/has started/);

my $run = q{SELECT lease_run_finish('nightly-report', lease_try_once('nightly-report', 'node-a', '1 h', '%s', attempts => 2), %s); } . $release;
$job->must(sprintf $run, 'yesterday', 'true');
next_day();
cause_is('cron has not started the job today', qr/No process has acquired it since/);
$job->must(sprintf $run, 'today', 'false');
cause_is('a failed run with an attempt left', qr/has started/);
$job->must(sprintf $run, 'today', 'false');
cause_is('no attempt is left', qr/not due/);
my $forget = q{SELECT lease_run_forget('nightly-report', 'today')};
$job->must("$forget; " . sprintf $run, 'today', 'true');
cause_is('a finished daily job', qr/not due/);
$job->must(qq{$forget; $try; SELECT lease_release('nightly-report', 'node-a', keep => '1 h')});
cause_is('a release with keep', qr/`keep`/);
$job->must(q{SELECT lease_reopen('nightly-report')});

# A call hangs while another session has run $blocking. Both end with their transactions.
sub hangs
{
	my ($blocking, $call, $event, $is_blocked) = @_;
	my $caller = Lease::Session->connect($node);
	my $query = examples('operations/hanging.sql') =~ s/;\n//r;
	my $blockers = $is_blocked ? $other->{pid} : '';
	$other->must($blocking);
	$caller->send($call);
	ok(eventually($look, "SELECT count(*) = 1 FROM ($query) AS h WHERE pid = $caller->{pid} AND wait_event = '$event' AND blocked_by = '{$blockers}'"),
		"a call hangs with $event");
	like($page, qr/^\|[^|]*`$event`[^|]* \|/m, "the page explains $event");
	$look->must("SELECT pg_terminate_backend($caller->{pid}, 60000)");
	$other->must('ROLLBACK');
	return;
}
my $renew = q{SELECT lease_renew('nightly-report', 'node-a', '1 h')};
$job->must($try);
my $in_queue = $look->must('SHOW server_version_num') >= 170_000 ? 'LeaseQueue' : 'Extension';
hangs('SELECT 1', q{CALL lease_acquire('nightly-report', 'node-b', '1 h')}, $in_queue, 0);
hangs($fence, $release, 'advisory', 1);
hangs("BEGIN; $renew", $renew, 'transactionid', 1);
hangs('BEGIN; LOCK dist_lock', $renew, 'relation', 1);

my ($clear_alert) = text_of('monitoring/alerts.yml') =~ /clear the lease with leasectl (.*?)\./;
$job->must(q{SELECT lease_try('NAME', 'node-a', '1 us')});
Lease::Ctl::run($node, split ' ', $clear_alert);
is($look->must(q{SELECT state FROM leases WHERE name = 'NAME'}), 'free', 'the remedy for LeaseExpired frees a lease that has just expired');

# Returns the exit status and the output of "leasectl run".
sub run_in
{
	my ($database, @arguments) = @_;
	return [ (Lease::Ctl::run($node, 'run', @arguments, { PGDATABASE => $database }))[ 0, 1 ] ];
}

# One job has failed and is paused in the backup, and finishes afterwards. Another is paused afterwards.
# The day began an hour ago, so it cannot end during the test.
my @daily = (qw(NAME --once-per 1d --attempts 2 --zone UTC --start), $look->must(q{SELECT to_char(now() AT TIME ZONE 'UTC' - interval '1 h', 'HH24:MI')}));
my @pause = qw(paused --wait 2h --keep 7d true);
my $backup = $node->basedir . '/yesterday.dump';
run_in('postgres', @$_) for [ @daily, 'false' ], [qw(NAME --keep 7d true)];
system_or_bail('pg_dump', '-Fc', '-f', $backup, $node->connstr('postgres'));
Lease::Ctl::run($node, qw(reopen NAME));
run_in('postgres', @$_) for [ @daily, 'true' ], \@pause;
for my $database (qw(restored repaired))
{
	$look->must("CREATE DATABASE $database");
	system_or_bail('pg_restore', '-d', $node->connstr($database), $backup);
	Lease::Ctl::run($node, qw(reopen NAME), { PGDATABASE => $database });
}
is_deeply(run_in('restored', @daily, qw(echo ran)), [ 0, "ran\n" ], 'after a restore, a finished job is due again');
is_deeply(run_in('restored', qw(paused echo ran)), [ 0, "ran\n" ], 'and a paused job resumes');
my $key = $look->must(q{SELECT key FROM lease_runs WHERE name = 'NAME' AND state = 'succeeded'});
my ($record_success) = $page =~ /`leasectl run (NAME --once KEY .*?)`/;
run_in('repaired', @$_) for [ split ' ', $record_success =~ s/KEY/$key/r ], \@pause;
is_deeply(run_in('repaired', @daily, qw(echo ran)), [ 0, '' ], 'after the runbook, the finished job does not repeat');
is_deeply(run_in('repaired', qw(paused echo ran)), [ 75, '' ], 'and the paused job stays paused');

# Renewals make the table grow only below an old snapshot.
sub growth
{
	my $size = q{SELECT pg_relation_size('dist_lock')};
	my $before = $look->must($size);
	$job->must($renew) for 1 .. 500;
	return $look->must($size) - $before;
}
is(growth(), 0, 'renewals reuse their space');
$other->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1');
cmp_ok(growth(), '>', 0, 'an old snapshot makes the table grow');
$other->must('COMMIT');
$look->must('VACUUM dist_lock');
is(growth(), 0, 'the table stops growing after VACUUM');

$node->append_conf('postgresql.conf', "synchronous_standby_names = 'gone'\nsynchronous_commit = local\nlease.recovery_grace = '10 min'");
$job->must(q{SELECT lease_break('nightly-report')});
$node->stop('immediate');
$node->start;
($look, $other) = map { Lease::Session->connect($node) } 1 .. 2;
next_day();
cause_is('after a crash', qr/recovery period/);
$look->must(q{INSERT INTO dist_lock (name, token, owner, expiry) VALUES ('long', 1, 'node-a', now() + '1 h')});
hangs('SELECT 1', q{SELECT lease_renew('long', 'node-a', '1 h')}, 'SyncRep', 0);

Lease::Node::unhurt($node);
$node->stop;
done_testing();
