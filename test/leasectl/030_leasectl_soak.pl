# Machines with leasectl of the previous release and the current one do the same job once in each second, and a second
# job with --within. Some connect through a pooler, where the current release polls. Meanwhile purges run, leasectl is
# paused and killed, and the server crashes. MINUTES sets the duration, and SEED repeats the choice of the faults.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Releases qw(build_leasectl_of need_sources previous_release);
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

plan skip_all => 'pgbouncer is not installed' if !Lease::Clients::works('pgbouncer', '--version');

my $seed = $ENV{SEED} // 1;
srand $seed;
my $previous = previous_release();
my @versions = ($previous, 'current');
need_sources($previous);
my $node = Lease::Node::make('soak', restart_after_crash => 'on');
my $dir = $node->basedir;
build_leasectl_of($previous);

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

sql(q{CREATE TABLE purged AS SELECT *, now() AS purged_at FROM dist_lock_run;
      CREATE FUNCTION keep_purged() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.purged SELECT OLD.*, clock_timestamp(); RETURN NULL; END';
      CREATE TRIGGER keep_purged AFTER DELETE ON dist_lock_run FOR EACH ROW EXECUTE FUNCTION keep_purged();
      CREATE VIEW run AS SELECT *, timestamptz 'infinity' AS purged_at FROM dist_lock_run UNION ALL TABLE purged});

my $pooler = Lease::Pooler->start($node, transaction => 3, settings => 'server_login_retry = 1');
my @pooled = ('-d', 'transaction', '-p', $pooler->port);
my @job = qw(--once-per 1s --attempts 3 --ttl 1s --wait 1s --retry-after 100ms --timeout 500ms);
my @machines = (
	(map { { name => 'plain', version => $_, options => \@job } } @versions, @versions),
	(map { { name => 'plain', version => $_, options => [ @job, @pooled ] } } @versions, 'current'),
	(map { { name => 'within', version => $_, options => [ @job, qw(--within 900ms) ] } } @versions),
	{ name => 'within', version => 'current', options => [ @job, qw(--within 900ms), @pooled ] });
my ($purge, @exits, $has_polled);

sub environment_of
{
	my ($version) = @_;
	return $version eq $previous ? { PATH => "$FindBin::Bin/../../build/$previous/build/leasectl:$ENV{PATH}" } : {};
}

# The command notes its start outside the database, where a crash cannot undo it.
sub start_machine
{
	my ($machine) = @_;
	my $work = rand() < 0.1 ? 0.7 : rand 0.1;
	return $machine->{run} = Lease::Ctl::start($node, 'run', $machine->{name}, @{ $machine->{options} }, 'sh', '-c',
		qq{echo \$LEASE_TOKEN; echo "\$LEASE_TOKEN\t$machine->{version}" >>$dir/starts; sleep $work; exit } . (rand() < 0.4 ? 1 : 0),
		environment_of($machine->{version}));
}

sub note_exit
{
	my ($run) = @_;
	push @exits, $1 if $run->status eq '0' && $run->out =~ /(\d+)/;
	return unlink map { "$run->{base}.$_" } qw(out err);
}

sub keep_busy
{
	my ($seconds) = @_;
	for (my $until = time + $seconds; time < $until; sleep 0.1)
	{
		for my $machine (grep { $_->{run}->ends(0) && rand() < 0.5 } @machines)
		{
			note_exit($machine->{run});
			start_machine($machine);
		}
		$has_polled ||= sql(q{SELECT count(*) FROM lease_waiters WHERE kind = 'acquire' AND pid IS NULL});
	}
	return;
}

sub disturb
{
	my ($round) = @_;
	$purge->status if $purge;
	$purge = Lease::Ctl::start($node, qw(purge --older-than 0), rand() < 0.3 ? qw(within --include-last) : (), environment_of($versions[ $round % @versions ]));
	my $victim = $machines[ rand @machines ]{run};
	my $signal = (qw(STOP STOP TERM KILL))[ rand 4 ];
	$victim->signal($signal) if !$victim->ends(0);
	keep_busy(rand 1.5);
	$victim->signal('CONT') if !$victim->ends(0);
	Lease::Node::crash_backend($node, sql(q{SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'})) if $round % 20 == 4;
	return;
}

start_machine($_) for @machines;
my $end = time + 60 * ($ENV{MINUTES} // 0);
my $has_seen_all = q{SELECT count(DISTINCT name) FILTER (WHERE succeeded) = 2 AND bool_or(attempt > 1) AND bool_or(isfinite(purged_at)) FROM run};
for (my $round = 1; $round <= 5 || !$has_polled || time < $end || sql($has_seen_all) ne 't'; $round++) { disturb($round) }
note_exit($_->{run}) for @machines;
$purge->status;
$pooler->stop;

sql("CREATE TABLE start (token bigint, version text); COPY start FROM '$dir/starts'; CREATE INDEX ON purged (name, key); ANALYZE");
diag("seed $seed: " . sql(q{SELECT format('%s runs, %s retries, %s succeeded, %s lost, %s purged', count(*),
                                          sum((attempt > 1)::int), sum(succeeded::int), count(*) - count(succeeded), sum(isfinite(purged_at)::int)) FROM run}));
diag('commands by version: ' . sql(q{SELECT string_agg(version || ': ' || count, ', ') FROM (SELECT version, count(*) FROM start GROUP BY 1 ORDER BY 1) AS s}));

# A purge may forget periods that have ended. Only then may a key start anew.
my $pairs = 'run AS r JOIN run AS earlier USING (name, key) WHERE earlier.token < r.token AND earlier.purged_at > r.started_at';
is(sql('SELECT * FROM purged WHERE purged_at < period_end'), '', 'no purge forgets a period that has not ended');
is(sql("SELECT * FROM $pairs AND earlier.succeeded"), '', 'no key starts after a success');
is(sql("SELECT r.token FROM $pairs GROUP BY r.token HAVING count(*) >= 3"), '', 'no key starts more often than its attempts allow');
is(sql(q{SELECT key FROM run WHERE name = 'within' GROUP BY key HAVING sum(succeeded::int) > 1 OR count(*) > 3}), '',
	'with --within, that holds across purges, too');
is(sql("SELECT * FROM $pairs AND r.started_at < COALESCE(earlier.finished_at, earlier.started_at) + '100 ms'"), '',
	'no retry comes before the end of its pause');
is(sql(q{SELECT token FROM start LEFT JOIN run USING (token) GROUP BY token HAVING count(*) > 1 OR bool_or(period IS NULL)}),
	'', 'each command that started has one run, with a period');
is(sql("SELECT unnest('{@{[ join ',', @exits ]}}'::bigint[]) EXCEPT SELECT token FROM run WHERE succeeded"),
	'', 'status 0 after a command means a success on record');

Lease::Node::unhurt($node, killed => 1);
$node->stop;
done_testing();
