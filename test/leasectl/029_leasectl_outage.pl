# leasectl while no server answers, or while the server refuses requests. It continues, retries less and less
# often, and reports the outage in few lines.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time sleep);

my $primary = Lease::Node::make('primary', streaming => 1, log_connections => 'on', log_line_prefix => '%n ');

sub sql { return $primary->safe_psql('postgres', $_[0]) }

# Returns the number of lines which say that leasectl retries.
sub reports { my ($run) = @_; return scalar(() = $run->err =~ /retrying/g) }

# Returns how often a pattern is in the log of a server.
sub logged { my ($node, $pattern) = @_; return scalar(() = slurp_file($node->logfile) =~ /$pattern/g) }

# The server refuses the renewals of a run, which has most of an hour left.
my $refused = Lease::Ctl::start($primary, 'run', 'refused', '--ttl', '1h', 'sh', '-c', 'echo on; exec sleep 600', { PGAPPNAME => 'refused' });
$refused->prints(qr/on/) or die $refused->err;
sql(q{ALTER DATABASE postgres SET lease.max_ttl = '10 min'});
sql(q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'refused'});
ok($primary->wait_for_log(qr/ttl exceeds/), 'a renewal is refused');
my ($refused_at) = slurp_file($primary->logfile) =~ /^(\S+) .*ttl exceeds/m;

# lock_timeout ends each query.
sql(q{CREATE ROLE hasty LOGIN; GRANT pg_read_all_stats TO hasty; ALTER ROLE hasty SET lock_timeout = '100ms'});
sql(q{SELECT lease_try('job', 'first', '5 min')});
my %looking = (
	'watch'      => Lease::Ctl::start($primary, 'watch', 'job', '-U', 'hasty'),
	'ls --watch' => Lease::Ctl::start($primary, 'ls', '--watch', '100ms', '-U', 'hasty'));
for my $name (sort keys %looking)
{
	ok(Lease::Ctl::wait_for(sub { $looking{$name}->out =~ /first/ }), "$name shows the lease");
}
my $locking = $primary->background_psql('postgres');
my ($pid, $role) = split /\|/, $locking->query_safe('SET application_name = migrate; SELECT pg_backend_pid(), current_user');
my %blocker = (
	'watch'      => '',
	'ls --watch' => "leasectl: waiting for a lock: process $pid (migrate, role $role) has locked dist_lock; let it finish, or run: SELECT pg_terminate_backend($pid)\n");
$locking->query_safe('BEGIN; LOCK dist_lock');
ok(Lease::Ctl::wait_for(sub { logged($primary, 'due to lock timeout') >= 6 && !grep { !reports($_) } values %looking }, 60), 'a lock_timeout ends their queries, and they ask again');
$locking->query_safe(q{SELECT lease_break('job'); SELECT lease_try('job', 'second', '5 min'); COMMIT});
$locking->quit;
for my $name (sort keys %looking)
{
	ok(Lease::Ctl::wait_for(sub { $looking{$name}->out =~ /second/ }), "$name continues") or diag($looking{$name}->err);
	is($looking{$name}->err, "$blocker{$name}leasectl: retrying: canceling statement due to lock timeout\n", "$name reports it only once");
	$looking{$name}->signal('TERM');
	is($looking{$name}->status, 'killed by 15', "$name goes on until it is ended");
}

# An error that would occur again ends the commands.
sql('CREATE DATABASE dropped');
$primary->safe_psql('dropped', 'CREATE EXTENSION lease');
my $useless = Lease::Ctl::start($primary, 'ls', '--watch', '100ms', '-d', 'dropped');
ok(Lease::Ctl::wait_for(sub { $useless->out =~ /NAME/ }), 'ls --watch in another database');
$primary->safe_psql('dropped', 'DROP EXTENSION lease');
is($useless->status, 69, 'ends when the extension is dropped');
unlike($useless->err, qr/retrying/, 'at once');

# After three seconds, retries are at least 0.75 seconds apart.
sleep 0.1 while time < $refused_at + 7;
my $retries = grep { $_ >= $refused_at + 3 && $_ < $refused_at + 7 }
  slurp_file($primary->logfile) =~ /^(\S+) .*connection authorized: .*application_name=refused/mg;
cmp_ok($retries, '<=', 6, 'refused renewals are retried less and less often');
cmp_ok($retries, '>=', 2, 'but they are retried');
is(reports($refused), 1, 'which is reported in one line');
sql(q{ALTER DATABASE postgres RESET lease.max_ttl});
ok(Lease::Ctl::wait_for(sub { $refused->err =~ /renewed again, so the lease is still held; the earlier error was: / }), 'a renewal that is accepted is reported');
$refused->signal('TERM');
is($refused->status, 143, 'the command was not ended before');

# A standby is promoted. Until then it is the only server, and cannot wait for a lease.
$primary->append_conf('postgresql.conf', "lease.failover_grace = '1 s'");
$primary->safe_psql('postgres', q{CALL lease_internal.configure('failover_grace', '1 s')}) if $ENV{HOSTED};
$primary->backup('copy');
my $standby = PostgreSQL::Test::Cluster->new('standby');
$standby->init_from_backup($primary, 'copy', has_streaming => 1);
$standby->start;
my $both = sprintf 'host=%s,%s port=%s,%s dbname=postgres', map({ $_->host } $primary, $standby), map { $_->port } $primary, $standby;
%looking = (
	'watch'      => Lease::Ctl::start($primary, 'watch', 'job', '-d', $both),
	'ls --watch' => Lease::Ctl::start($primary, 'ls', '--watch', '100ms', '-d', $both));
for my $name (sort keys %looking)
{
	ok(Lease::Ctl::wait_for(sub { $looking{$name}->out =~ /second/ }), "$name before a failover");
}
$primary->wait_for_catchup($standby);
$primary->stop('immediate');
ok(Lease::Ctl::wait_for(sub { logged($standby, 'cannot execute lease_watch') >= 3 }), 'watch asks the standby again and again');
$standby->promote;
Lease::Node::await_grants($standby);
$standby->safe_psql('postgres', q{SELECT lease_break('job'); SELECT lease_try('job', 'third', '5 min')});
for my $name (sort keys %looking)
{
	ok(Lease::Ctl::wait_for(sub { $looking{$name}->out =~ /third/ }), "$name continues after a failover") or diag($looking{$name}->err);
	cmp_ok(reports($looking{$name}), '<=', 1, "$name reports it in one line") or diag($looking{$name}->err);
	$looking{$name}->signal('TERM');
	is($looking{$name}->status, 'killed by 15', "$name goes on until it is ended");
}

Lease::Node::unhurt($standby);
$standby->stop;
done_testing();
