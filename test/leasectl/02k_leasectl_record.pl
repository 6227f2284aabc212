# The record of a run agrees with what the job did: a locked table loses no outcome, and a job that was too slow commits nothing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('record', streaming => 1);
my $dir = $node->basedir;

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }
sub await { my ($query) = @_; return $node->poll_query_until('postgres', $query) }
sub history { my ($name) = @_; return sql("SELECT string_agg(state, ' ' ORDER BY attempt) FROM lease_runs WHERE name = '$name'") }

# Starts a job that exits with this status when the file "end" exists.
sub job
{
	my ($name, $status, @options) = @_;
	my $run = Lease::Ctl::start($node, 'run', $name, qw(--once k --ttl 6s), @options,
		'sh', '-c', 'echo on; until [ -e "$0" ]; do sleep 0.05; done; exit $1', "$dir/end", $status);
	$run->prints(qr/^on$/) or BAIL_OUT($run->err);
	return $run;
}

sql('CREATE ROLE single LOGIN CONNECTION LIMIT 1; CREATE ROLE locked_out LOGIN; CREATE ROLE pooled LOGIN');
my $pooler = Lease::Pooler->start($node, transaction => 1, user => 'pooled');
my @pooled = ('-d', 'transaction', '-p', $pooler->port);
my %runs = (
	plain => job('plain', 0), failed => job('failed', 3), joint => job('joint', 0, qw(--also other)),
	single => job('single', 0, qw(-U single)), locked_out => job('locked_out', 0, qw(-U locked_out)),
	pooled => job('pooled', 0, @pooled), broken => job('broken', 0), impatient => job('impatient', 0));
sql('ALTER ROLE locked_out NOLOGIN');

my $vacuum = Lease::Session->connect($node);
$vacuum->must('BEGIN; LOCK TABLE dist_lock_run');
append_to_file("$dir/end", '');
my $waits = "leasectl: still renewing the lease until the run can be recorded: ";
ok(Lease::Ctl::wait_for(sub { index($runs{$_}->err, $waits) >= 0 }), "$_: leasectl says that the record waits") for sort keys %runs;
# The reason is that of the second request, and a busy server can leave one without an answer.
like(join('', map { $_->err } values %runs), qr/\Q$waits\Eblocked by a lock that another transaction holds\n/, 'the line names the lock');
my $expiry = sql('SELECT max(expiry) FROM leases');

my ($broken, $impatient) = delete @runs{qw(broken impatient)};
$impatient->signal('TERM');
sql(q{SELECT lease_break('broken')});
like($broken->status . $broken->err,
	qr/^76.*could not record the end.*the job may run again if it has attempts left; to check, run: leasectl runs/s,
	'the wait ends with the lease');
like($impatient->status . $impatient->err, qr/^69.*could not record the end/s, 'TERM ends the wait');

await("SELECT clock_timestamp() > '$expiry'");
is(sql(q{SELECT string_agg(name, ' ' ORDER BY name) FROM leases WHERE state = 'held'}), 'failed joint locked_out other plain pooled single',
	'the other leases are held for longer than their ttl');
$vacuum->must('COMMIT');
for my $name (sort keys %runs)
{
	is($runs{$name}->status . ' ' . history($name), $name eq 'failed' ? '3 failed' : '0 succeeded', "$name: the outcome is on record");
	is(scalar(() = $runs{$name}->err =~ /record/g), 1, "$name: one line has told of the wait");
}
is(sql(q{SELECT count(*) FROM leases WHERE state = 'held'}), 0, 'all leases are released');
$pooler->stop;

# A cancel would end the wait for a synchronous standby, and a failover could then lose a reported success.
unlink "$dir/end" or die $!;
my $replicated = job('replicated', 0, qw(--ttl 10min));
sql(q{ALTER SYSTEM SET synchronous_standby_names = 'absent'});
$node->reload;
await(q{SELECT current_setting('synchronous_standby_names') = 'absent'});
append_to_file("$dir/end", '');
ok(await(q{SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query_start < now() - interval '3 s'}),
	'the record of a success waits for a slow standby');
sql('ALTER SYSTEM RESET synchronous_standby_names');
$node->reload;
is($replicated->status . $replicated->err, '0', 'and ends without a warning');

# The report is too slow: it waits for a lock that the test holds until all attempts have failed.
sql(q{CREATE ROLE reporter LOGIN; CREATE TABLE report (n int); GRANT INSERT ON report TO reporter;
	CREATE PROCEDURE write_report() LANGUAGE sql AS 'INSERT INTO report VALUES (1); SELECT pg_advisory_xact_lock_shared(1)'});
sql('ALTER DATABASE postgres RESET client_connection_check_interval');
my $reports = q{FROM pg_stat_activity WHERE usename = 'reporter'};
my @attempt = qw(-U reporter --once k --attempts 3 --wait 1min);

# Returns the statuses of three attempts, their runs, and the number of committed reports.
sub too_slow
{
	my ($name, $before_unlock, @command) = @_;
	$vacuum->must('SELECT pg_advisory_lock(1)');
	my @statuses = map { (Lease::Ctl::run($node, 'run', $name, @attempt, qw(--timeout 500ms), @command, { PGUSER => 'reporter' }))[0] } 1 .. 3;
	await($before_unlock);
	$vacuum->must('SELECT pg_advisory_unlock(1)');
	await("SELECT count(*) = 0 $reports");
	return join ', ', "@statuses", history($name), sql('SELECT count(*) FROM report');
}

my $nothing = '124 124 124, failed failed failed, 0';
my $script = examples('nightly/report.sh');
is(too_slow('script', 'SELECT true', 'sh', '-c', $script), $nothing, "the page's script commits no failed attempt");
is(too_slow('one query', 'SELECT true', 'sh', '-c', q{psql -Xc "CALL write_report(); SELECT lease_run_finish('$LEASE_NAME', $LEASE_TOKEN)"}),
	$nothing, 'lease_run_finish refuses the commit even if the server has got the whole transaction');
sql(examples('nightly/server.sh') =~ /"(ALTER ROLE .*)"/ ? $1 : BAIL_OUT('the page sets nothing for the role'));
is(too_slow('setting', "SELECT count(*) = 0 $reports", 'psql', '-Xc', 'CALL write_report()'), $nothing, "with the page's setting, a plain query commits no failed attempt");
is(join(', ', (Lease::Ctl::run($node, 'run', 'in time', @attempt, 'sh', '-c', $script, { PGUSER => 'reporter' }))[0], history('in time'), sql('TABLE report')),
	'0, succeeded, 1', "the page's script commits a report that is in time");

Lease::Node::unhurt($node);
$node->stop;
done_testing();
