# The programs of doc/requests.md, with default options. No order is paid twice, also through a restart of the server,
# and another client can always log in. In a recovery period, they respond with 503. LONG=1 sends 10,000 orders.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use HTTP::Tiny;
use IO::Socket::INET;
use Lease::Clients;
use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use Lease::Pooler;
use Lease::Program;
use Lease::Session;
use POSIX ();
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep);

my $top = "$FindBin::Bin/../..";
my $orders = $ENV{LONG} ? 10_000 : 300;
my $senders = $ENV{LONG} ? 240 : 30;
my $node = Lease::Node::make('requests', streaming => 1, max_connections => 100);
$node->safe_psql('postgres', 'CREATE ROLE shop LOGIN; GRANT CREATE ON SCHEMA public TO shop; SET ROLE shop;' . examples('requests/tables.sql'));
local @ENV{qw(PGHOST PGPORT PGUSER PGDATABASE)} = ($node->host, $node->port, 'shop', 'postgres');
sub sql { my ($text) = @_; return $node->safe_psql('postgres', $text, extra_params => [ '-U', scalar getpwuid $> ]) }
sub paid_once
{
	my ($language, $count) = @_;
	is(sql('SELECT count(DISTINCT order_id) FROM payments'), $count, "$language: each order is paid");
	is(sql('SELECT order_id FROM payments GROUP BY 1 HAVING count(*) > 1'), '', "$language: no order is paid twice");
	return;
}

my @services;
END { local $? = $?; $_->{run}->kill_kill for @services }

# Starts a service, and returns its address once it listens.
sub serve
{
	my @command = @_;
	my $port = PostgreSQL::Test::Cluster::get_free_port();
	my $log = $node->basedir . "/service-$port.log";
	push @services, { run => IPC::Run::start([ @command, $port ], '<', '/dev/null', '>&', $log) };
	Lease::Ctl::wait_for(sub { IO::Socket::INET->new("127.0.0.1:$port") }) or die slurp_file($log);
	return "http://127.0.0.1:$port";
}

sub post { my ($url) = @_; return HTTP::Tiny->new(proxy => undef, http_proxy => undef, keep_alive => 0)->post($url)->{status} }

# Repeats a request as a client would, for two minutes at most. Returns true after its success.
sub insist
{
	my ($url) = @_;
	my $until = time + 120;
	sleep 0.1 while post($url) != 200 && time < $until;
	return time < $until;
}

# Starts a process for each list of requests. Returns a function that tells how many of them still run.
sub send_all
{
	my @lists = @_;
	my %running;
	for my $urls (@lists)
	{
		my $pid = fork // die $!;
		POSIX::_exit((grep { !insist($_) } @$urls) ? 1 : 0) if !$pid;
		$running{$pid} = 1;
	}
	return sub {
		for my $pid (keys %running)
		{
			next if !waitpid $pid, POSIX::WNOHANG;
			delete $running{$pid};
			fail('a request has no success within two minutes') if $?;
		}
		return scalar keys %running;
	};
}

# Three senders have the same orders at the same time. Two of them share one of the two processes of the service.
sub takes_orders
{
	my ($language, @addresses) = @_;
	sql('TRUNCATE payments');
	my $groups = $senders / 3;
	my $running = send_all(map {
		my ($group, $address) = ($_ % $groups, $addresses[ int($_ / $groups) % 2 ]);
		[ map { "$address/orders/$_" } grep { $_ % $groups == $group } 1 .. $orders ]
	} 0 .. $senders - 1);
	my ($has_restarted, $most_connections, @refusals) = (0, 0);
	while ($running->())
	{
		my ($out, $err) = run_command([ 'psql', '-XAtc', q{SELECT count(*), (SELECT count(*) FROM payments) FROM pg_stat_activity WHERE usename = 'shop'} ]);
		push @refusals, $err if $err;
		my ($connections, $paid) = $out ? split /\|/, $out : (0, 0);
		$most_connections = $connections if $connections > $most_connections;
		$has_restarted = $node->restart // 1 if !$has_restarted && $paid >= $orders / 10;
		sleep 0.05;
	}
	ok($has_restarted, "$language: the server has restarted between the orders");
	paid_once($language, $orders);
	is("@refusals", '', "$language: another client can always log in");
	return diag("$language: $orders orders, at most $most_connections connections") if $ENV{LONG};
	return;
}

sub transfers_and_events
{
	my ($address) = @_;
	sql('INSERT INTO accounts VALUES (17, 100), (42, 100)');
	my $running = send_all(map { [ ("$address/transfers/$_") x 10 ] } qw(17/42 17/42 17/42 42/17));
	sleep 0.05 while $running->();
	is(sql('SELECT balance FROM accounts ORDER BY id'), "80\n120", 'transfers in both directions lose no update');

	$node->restart;    # which leaves dead connections in the pool
	is(post("$address/webhooks/first"), 200, "delivery $_ of an event succeeds") for 1, 2;
	sql(q{ALTER TABLE deliveries ADD CHECK (event <> 'bad')});
	is(post("$address/webhooks/bad"), 503, "failed attempt $_ is no success") for 1 .. 3;
	is(post("$address/webhooks/bad"), 500, 'nor is an event that was given up');
	sql(q{SET ROLE shop; SELECT lease_try_once('webhook-slow', 'other', '1 h', 'slow', 3)});
	is(post("$address/webhooks/slow"), 409, 'an event that runs elsewhere is to be sent again');
	is(sql('TABLE deliveries'), 'first', 'the event was handled once');

	sql(q{UPDATE dist_lock SET expiry = expiry - interval '8 days' WHERE owner IS NULL;
		UPDATE dist_lock_run SET started_at = started_at - interval '8 days', finished_at = finished_at - interval '8 days'});
	local $ENV{PGUSER} = getpwuid $>;
	command_ok([ 'sh', '-ec', examples('requests/purge.sh') ], 'the purges of the page run');
	is(sql(q{SELECT name FROM leases UNION ALL SELECT name FROM lease_runs EXCEPT SELECT name FROM leases WHERE state = 'expired' ORDER BY 1}),
		"account-17\naccount-42\nwebhook-slow", 'they leave other names, and the event that still runs');
	return;
}

my %here = map { $_ => 1 } clients(qw(psycopg3 node));
my %commands;
if ($here{node})
{
	my $folder = PostgreSQL::Test::Utils::tempdir();
	system_or_bail('cp', '-r', "$top/build/drivers/node_modules", "$top/clients/node/examples/service.mjs", $folder);
	system_or_bail('cp', '-r', "$top/clients/node", "$folder/node_modules/pg-lease");
	$commands{'Node.js'} = [ 'node', "$folder/service.mjs" ];
	takes_orders('Node.js', map { serve(@{ $commands{'Node.js'} }) } 1, 2);
	$_->{run}->kill_kill for splice @services;
}
if ($here{psycopg3})
{
	$commands{Python} = [ $Lease::Clients::python, "$top/clients/python/examples/service.py" ];
	my @addresses = map { serve(@{ $commands{Python} }) } 1, 2;
	takes_orders('Python', @addresses);
	transfers_and_events($addresses[0]);
}

# The trigger leaves time for a second payment, if the lease did not prevent it.
sql(q{CREATE FUNCTION slowly() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.05); RETURN NEW; END';
	CREATE TRIGGER slowly BEFORE INSERT ON payments FOR EACH ROW EXECUTE FUNCTION slowly()});
my %eight_at_once = (
	ruby => [ [ 'ruby', '-r', "$top/examples/requests/pay.rb", '-e', q{ActiveRecord::Base.establish_connection(adapter: 'postgresql', pool: 8)
		8.times.map { Thread.new { ActiveRecord::Base.cache { (1..5).each { |order| pay(order) or abort } } } }.each(&:join)} ] ],
	php => [ ([ 'php', '-r', "require '$top/examples/requests/pay.php';" . '$db = new PDO("pgsql:"); foreach (range(1, 5) as $order) pay($db, $order) or exit(1);' ]) x 8 ]);
for my $language (clients(qw(php ruby)))
{
	sql('TRUNCATE payments, dist_lock');
	my @programs = map { start_program($_, 120) } @{ $eight_at_once{$language} };
	is_deeply([ map { ends($_) . $_->{err} } @programs ], [ (0) x @programs ], "$language: eight callers pay the same orders");
	paid_once($language, 5);
	is(sql('SELECT DISTINCT grants FROM leases'), 8, "$language: each caller had its own tenure");
	is(sql('SELECT DISTINCT state FROM leases'), 'free', "$language: each caller has released its lease");
}

# Two processes share one server connection, where the names of their prepared statements would collide.
SKIP:
{
	skip 'pgbouncer is not installed', 1 if !Lease::Clients::works('pgbouncer', '--version');
	my $pooler = Lease::Pooler->start($node, transaction => 1, user => 'shop');
	local @ENV{qw(PGPORT PGDATABASE)} = ($pooler->port, 'transaction');
	for my $language (sort keys %commands)
	{
		my @addresses = map { serve(@{ $commands{$language} }) } 1, 2;
		is_deeply([ grep { post("$addresses[$_ % 2]/orders/$_") != 200 } 101 .. 200 ], [], "$language: no request fails behind PgBouncer");
	}
	$pooler->stop;
}

$_->{run}->kill_kill for splice @services;
$node->stop;
$node->set_standby_mode;
$node->start;
$node->promote;
my %addresses = map { $_ => serve(@{ $commands{$_} }) } keys %commands;
my @poster = ($^X, '-MHTTP::Tiny', '-e', 'print HTTP::Tiny->new(proxy => undef, http_proxy => undef)->post(shift)->{status}');
my %requests = map { $_ => start_program([ @poster, "$addresses{$_}/orders/6" ]) } keys %addresses;
if ($addresses{Python})
{
	is(post("$addresses{Python}/webhooks/late"), 503, 'in a recovery period, an event is to be sent again');
	ok($requests{Python}{run}->pumpable, 'that response comes while an order still waits');
	is(sql(q{SELECT count(*) FROM lease_runs WHERE key = 'late'}), 0, 'and uses no attempt');
}
for my $language (sort keys %requests)
{
	ends($requests{$language});
	is($requests{$language}{out}, 503, "$language: an order whose wait ends in the period is no conflict");
}

$_->{run}->kill_kill for splice @services;
Lease::Node::unhurt($node);
$node->stop;
done_testing();
