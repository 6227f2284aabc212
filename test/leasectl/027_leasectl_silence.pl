# leasectl run with a server that does not answer: the report about renewals, a wait behind a pooler or a proxy, a
# grant whose answer is lost, and a slow first query.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('silence', listen_addresses => '127.0.0.1', log_connections => 'on');
Lease::Ctl::make_waiters_block($node);
my $dir = $node->basedir;

sub sql { return $node->safe_psql('postgres', $_[0]) }

# The server is silent before the first renewal.
my ($silent, $silent_port) = Lease::Relay::start($node);
my $frozen = Lease::Ctl::start($node, 'run', 'frozen', '--ttl', '18s', Lease::Ctl::ticker("$dir/frozen"),
	{ PGHOST => '127.0.0.1', PGPORT => $silent_port });
Lease::Ctl::ticks("$dir/frozen") or die $frozen->err;
kill USR1 => $silent;

# Starts a run that waits for a lease, and whose sessions have the name of that lease.
sub waiter
{
	my ($name, $port, %env) = @_;
	sql("SELECT lease_try('$name', 'other', '1 h')");
	my $run = Lease::Ctl::start($node, 'run', $name, qw(--wait 1h true), { PGHOST => '127.0.0.1', PGPORT => $port, PGAPPNAME => $name, %env });
	$node->poll_query_until('postgres', "SELECT count(*) = 1 FROM lease_waiters WHERE name = '$name'") or die $run->err;
	return $run;
}

sub connections_of
{
	my ($name) = @_;
	return scalar(() = slurp_file($node->logfile) =~ /connection authorized: .* application_name=$name\b/g);
}

# A TCP proxy silently loses the server connections of two waiters. The other waiters are healthy.
sql('CREATE ROLE team; CREATE ROLE member LOGIN IN ROLE team; ALTER ROLE member SET role = team');
my $proxy = Lease::Relay->new($node);
my %healthy = (direct => waiter('direct', $node->port));
my %stalled = (
	stalled => waiter('stalled', $proxy->{port}),
	stalled_role => waiter('stalled_role', $proxy->{port}, PGUSER => 'member'));
$proxy->order('stall');
sql(q{SELECT pg_terminate_backend(pid) FROM lease_waiters WHERE name = 'stalled'});
sql("SELECT lease_release('$_', 'other')") for keys %stalled;
$healthy{role} = waiter('role', $proxy->{port}, PGUSER => 'member');
$healthy{untracked} = waiter('untracked', $proxy->{port}, PGOPTIONS => '-c track_activities=off');

# Two runs poll through a pooler whose connections to the server become silent. The lease of one becomes free meanwhile.
my $has_pooler = grep { -x "$_/pgbouncer" } split /:/, $ENV{PATH};
my ($nat, $nat_port) = Lease::Relay::start($node);
my ($pooler, %pooled, $full_pooler, $unchecked, $occupant);
if ($has_pooler)
{
	$pooler = Lease::Pooler->start($node, transaction => 5, relay => $nat_port);

	# With only one server connection, the pooler would open a working one for the second run.
	my @openers = map { Lease::Session->connect($pooler, database => 'transaction') } 1, 2;
	$_->must('BEGIN') for @openers;
	$_->must('COMMIT') for @openers;
	$_->quit for @openers;
	for my $name ('forgotten', 'unheard')
	{
		sql("SELECT lease_try('$name', 'other', '1 h')");
		$pooled{$name} = Lease::Ctl::start($node, 'run', $name, '--wait', 'forever', '--ttl', '5min', 'sh', '-c', 'echo $LEASE_TOKEN',
			{ PGPORT => $pooler->port, PGDATABASE => 'transaction' });
		$node->poll_query_until('postgres', "SELECT count(*) = 1 FROM lease_waiters WHERE name = '$name'");
	}
	kill USR2 => $nat;
	$node->poll_query_until('postgres', q{SELECT count(*) = 0 FROM lease_waiters WHERE name IN ('forgotten', 'unheard')}) or die 'the polls go on';
	sql(q{SELECT lease_release('unheard', 'other')});

	# Another client takes the only server connection of this waiter's pooler, so its check times out.
	$full_pooler = Lease::Pooler->start($node, transaction => 1);
	$unchecked = waiter('unchecked', $full_pooler->port, PGDATABASE => 'transaction');
	$occupant = Lease::Session->connect($full_pooler, database => 'transaction');
	$occupant->send('BEGIN');
}
my $fell_silent = time;

# The answer to a grant is lost. The next request returns the same tenure. If other runs may have the same
# owner, the tenure has to expire first.
my (@relays, %lost);
for my $case ([ 'granted', '--wait', '1min' ], [ 'shared', '--owner', 'me', '--wait', '1min', '--ttl', '10s' ], [ 'unsure', '--owner', 'me' ])
{
	push @relays, my $relay = Lease::Relay->new($node);
	$relay->order('swallow CALL');
	$lost{ $case->[0] } = Lease::Ctl::start($node, 'run', @$case, 'sh', '-c', 'echo $LEASE_TOKEN', { PGHOST => '127.0.0.1', PGPORT => $relay->{port} });
}
is($lost{granted}->status, 0, 'a grant whose answer is lost is no conflict');
is($lost{granted}->out, sql(q{SELECT token FROM leases WHERE name = 'granted' AND grants = 1}) . "\n", 'it is the same tenure');
is($lost{unsure}->status, 69, 'with --owner, and without --wait, it ends with status 69');
is(sql(q{SELECT state FROM leases WHERE name = 'unsure'}), 'held', 'and does not end a tenure that may be of another run');
is($lost{shared}->status, 0, 'with both the run gets the lease');
is($lost{shared}->out, sql(q{SELECT token FROM leases WHERE name = 'shared' AND grants = 2 AND takeovers = 1}) . "\n", 'in the tenure after it');

# Before the grant, no deadline is near. So the first query may take longer than a renewal, which has a sixth of the TTL.
sql('CREATE DATABASE slow');
Lease::Node::install($node, 'slow');
my $locking = $node->background_psql('slow');
$locking->query_safe('BEGIN; LOCK pg_extension');
my $slow = Lease::Ctl::start($node, 'run', 'slow', '--ttl', '9s', 'true', { PGDATABASE => 'slow' });
my $has_waited = q{SELECT count(*) FROM pg_stat_activity WHERE datname = 'slow' AND wait_event_type = 'Lock' AND query_start < now() - interval '2 s'};
Lease::Ctl::wait_for(sub { $slow->ends(0) || sql($has_waited) });
$locking->quit;
is($slow->status, 0, 'a slow answer to the first query does not cost the job');

is($frozen->status, 76, 'a server that is silent from the first renewal on: status 76');
like($frozen->err, qr/^leasectl: no renewal succeeded, \d+ attempts? got no response\n\z/m, 'and no figures about renewals');
unlike($frozen->err, qr/pooler/, 'a TCP proxy gets no advice about poolers');

SKIP:
{
	skip 'pgbouncer is not installed', 8 if !$has_pooler;
	ok($node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'forgotten'}),
		'behind a pooler: a run whose poll is lost continues on a new connection');
	sql(q{SELECT lease_release('forgotten', 'other')});
	for my $name (sort keys %pooled)
	{
		is($pooled{$name}->status(60), 0, "$name: the run gets the lease");
		is($pooled{$name}->out, sql("SELECT token FROM leases WHERE name = '$name' AND grants = 2") . "\n", "$name: in its first tenure");
	}
	cmp_ok(time - $fell_silent, '<', 60, 'within a minute');
	$pooler->stop;

	# Before that, PgBouncer 1.25 sends a notice that it has queued the check.
	Lease::Ctl::wait_for(sub { $unchecked->err =~ /retrying.*\n/ }, 60);
	like($unchecked->err, qr/^leasectl: retrying: the proxy or the pooler does not respond, and may be paused or full$/m,
		'behind a full pooler, a waiter does not claim that the connection is lost');
	$occupant->quit;
	sql(q{SELECT lease_release('unchecked', 'other')});
	is($unchecked->status, 0, 'and it still gets the lease');
	$full_pooler->stop;
}

is($stalled{$_}->status(60), 0, "behind a proxy, $_: the run gets the lease") for sort keys %stalled;
like($stalled{stalled}->err, qr/the proxy or the pooler has lost the connection to the server/, 'a waiter reports a connection that is really lost');
for my $name (qw(role untracked))
{
	my $sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = '$name'";
	ok(Lease::Ctl::wait_for(sub { connections_of($name) > 1 && sql($sessions) == 1 }), "behind a proxy, $name: the wait is checked");
}
for my $name (sort keys %healthy)
{
	sql("SELECT lease_release('$name', 'other')");
	is($healthy{$name}->status, 0, "$name: a healthy waiter gets the lease");
	is($healthy{$name}->err, '', "$name: without joining the queue again");
}
is(connections_of('direct'), 1, 'a direct connection needs no check');

sql('REVOKE EXECUTE ON FUNCTION inet_client_port() FROM PUBLIC');
my $restricted = waiter('restricted', $node->port, PGUSER => 'member');
sql(q{SELECT lease_release('restricted', 'other')});
is($restricted->status, 0, 'a role that may not read its port can still wait');

kill TERM => $silent, $nat;
waitpid $_, 0 for $silent, $nat;
$_->stop for @relays, $proxy;
Lease::Node::unhurt($node);
$node->stop;
done_testing();
