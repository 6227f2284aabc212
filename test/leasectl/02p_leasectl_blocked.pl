# When a table lock blocks ls, runs, waiters or doctor, they name the blocking session. Only doctor gives up.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use Test::More;

my $node = Lease::Node::make('blocked', max_connections => 30, max_prepared_transactions => 1);
sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }
sub start { my @args = @_; return Lease::Ctl::start($node, @args) }

sub first_message
{
	my ($process) = @_;
	Lease::Ctl::wait_for(sub { $process->err =~ /\n/ });
	return $process->err;
}

# Returns a new session, its process ID, and how leasectl describes it.
sub session
{
	my ($application) = @_;
	my $session = Lease::Session->connect($node);
	$session->must("SET application_name = $application");
	my ($pid, $role) = split /\|/, $session->must('SELECT pg_backend_pid(), current_user');
	return ($session, $pid, "process $pid ($application, role $role)");
}

sql(q{CREATE ROLE lister LOGIN CONNECTION LIMIT 1; CREATE ROLE examiner LOGIN CONNECTION LIMIT 1; SELECT lease_try_once('job', 'a', '1 h', 'key')});
my $has_pgbouncer = grep { -x "$_/pgbouncer" } split /:/, $ENV{PATH};
my $pooler = $has_pgbouncer && Lease::Pooler->start($node, transaction => 1, session => 1, statement => 1);
sub pooled { my ($mode) = @_; return ('-p', $pooler->port, '-d', $mode) }

sub through_pooler
{
	my ($mode, $query) = @_;
	return $node->safe_psql('postgres', $query, connstr => sprintf 'host=%s port=%s dbname=%s', $pooler->host, $pooler->port, $mode);
}

my ($dump, undef, $dump_label) = session('pg_dump');
my ($vacuum, $vacuum_pid, $vacuum_label) = session('vacuumdb');
$dump->must($_) for 'BEGIN', 'LOCK dist_lock IN ACCESS SHARE MODE';
$vacuum->send('VACUUM FULL dist_lock');
$node->poll_query_until('postgres', "SELECT cardinality(pg_blocking_pids($vacuum_pid)) = 1") or BAIL_OUT('VACUUM does not wait');

my %lists = (
	(map { $_ => start($_) } qw(ls runs)),
	$ENV{HOSTED} ? () : (waiters => start('waiters')),    # this lock does not block the hosted view
	'ls with one connection and no privileges' => start(qw(ls -U lister)),
	$pooler ? (map { ("ls in $_ mode" => start('ls', pooled($_))) } qw(session statement)) : ());
my %doctors = (
	'doctor with one connection and no privileges' => start(qw(doctor --json -U examiner)),
	$pooler ? ('doctor through PgBouncer' => start(qw(doctor --json), pooled('transaction'))) : ());
my $watch = start(qw(ls --watch 1h));
my $conformance = start(qw(doctor --conformance));
my %all = (%lists, %doctors, 'ls --watch' => $watch);

my $waiting = 'leasectl: waiting for a lock';
my $gave_up = 'gave up waiting for a lock, and skipped the remaining checks';
my $queued = "$vacuum_label is queued to lock dist_lock behind $dump_label; to cancel the queued statement, run: SELECT pg_cancel_backend($vacuum_pid)";
is(first_message($all{$_}), "$waiting: $queued\n", "$_ names both sessions") for sort keys %all;
for my $name (sort keys %doctors)
{
	is($doctors{$name}->status, 1, "$name gives up");
	is_deeply(decode_json($doctors{$name}->out)->[-1], { check => 'locks', result => 'warning', message => "$gave_up: $queued" }, "$name warns about the lock");
}
is($conformance->status, 69, 'doctor --conformance gives up');
is($conformance->out, '', 'doctor --conformance does not report a broken guarantee');
ok(!$lists{$_}->ends(0), "$_ keeps waiting") for sort keys %lists;
$dump->must('COMMIT');
is($lists{$_}->status, 0, "$_ succeeds after the dump") for sort keys %lists;
ok($watch->prints(qr/^job +held/m), 'ls --watch prints the lease after the dump');
$watch->signal('TERM');
$watch->status;

SKIP:
{
	skip 'pgbouncer is not installed', 4 if !$pooler;
	my $backend = through_pooler('statement', 'SELECT pg_backend_pid()');
	like((Lease::Ctl::run($node, 'ls', pooled($_)))[1], qr/^job +held/m, "ls works in $_ mode") for qw(statement transaction);
	is(through_pooler('statement', 'SELECT pg_backend_pid()'), $backend, 'the pooler keeps its server connection');
	is(through_pooler('transaction', 'SHOW lock_timeout'), 0, "the pooler's next client inherits no lock_timeout");
	$pooler->stop;
}

my $impatient = { PGOPTIONS => '-c lock_timeout=50ms' };
my $timed_out = "leasectl: canceling statement due to lock timeout\n";
my ($migration, $pid, $label) = session('migrate');
$migration->must($_) for 'BEGIN', 'LOCK dist_lock_run';
my $locked = "$label has locked dist_lock_run; let it finish, or run: SELECT pg_terminate_backend($pid)";
is_deeply([ Lease::Ctl::run($node, 'runs', $impatient) ], [ 69, '', "$waiting: $locked\n$timed_out" ], "runs names a lock's holder, and obeys the user's lock_timeout");
like((Lease::Ctl::run($node, 'doctor', $impatient))[1], qr/^ok +expired .*\nwarning +locks +\Q$gave_up: $locked\E\n\z/m, 'doctor keeps the results of earlier checks');

$migration->must(q{PREPARE TRANSACTION 'migration'});
is((Lease::Ctl::run($node, 'runs', $impatient))[2],
	"$waiting: a prepared transaction has locked dist_lock_run; find it in pg_prepared_xacts, and commit it or roll it back\n$timed_out", 'runs names a prepared transaction');
sql('REVOKE SELECT ON pg_stat_activity FROM PUBLIC');
is((Lease::Ctl::run($node, qw(runs -U lister), $impatient))[2],
	"$waiting: an administrator can find the blocking session in pg_locks\n$timed_out", 'a role that cannot see other sessions still learns of the lock');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
