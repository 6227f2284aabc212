# Runs the examples of doc/operations.md with the real exporter and Prometheus. Checks the metrics, the alerts and
# each query of the dashboard.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use HTTP::Tiny;
use JSON::PP;
use Lease::Clients;
use Lease::Node;
use Lease::Examples;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Cluster;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

for my $program (qw(prometheus-postgres-exporter prometheus promtool))
{
	plan skip_all => "$program is not installed" if !Lease::Clients::works($program, '--version');
}

my $monitoring = "$FindBin::Bin/../../monitoring";
my $node = Lease::Node::make('monitoring', max_prepared_transactions => 1, shared_preload_libraries => 'pg_stat_statements');
my $look = Lease::Session->connect($node);
my %url = map { $_ => '127.0.0.1:' . PostgreSQL::Test::Cluster::get_free_port() } 'exporter', 'prometheus';

sub get { my ($path) = @_; return HTTP::Tiny->new(timeout => 10)->get("http://$path"); }

# Starts a program in the background. Its output goes to a file.
sub background
{
	my ($name, @command) = @_;
	my $log = $node->basedir . "/$name.log";
	return IPC::Run::start(\@command, '<', \undef, '>', $log, '2>&1');
}

# Returns the answer of Prometheus.
sub ask
{
	my ($what, %parameters) = @_;
	my $query = HTTP::Tiny->new->www_form_urlencode(\%parameters);
	return decode_json(get("$url{prometheus}/api/v1/$what?$query")->{content})->{data};
}

sub until_true
{
	my ($condition) = @_;
	my $until = time + 30;
	while (!$condition->())
	{
		return 0 if time > $until;
		sleep 0.1;
	}
	return 1;
}

# The alert rules and their tests
is(system("promtool check rules --lint=all --lint-fatal $monitoring/alerts.yml >/dev/null"), 0, 'promtool accepts the rules');
is(system("cd $monitoring && promtool test rules alerts_test.yml >&2"), 0, 'each alert fires when it should');
my @alerts = slurp_file("$monitoring/alerts.yml") =~ /- alert: (\w+)/g;
my $tests = slurp_file("$monitoring/alerts_test.yml");
is_deeply([ grep { $tests !~ /alertname: $_\n\s+exp_alerts:\n/ } @alerts ], [], 'each alert has a test');

# The exporter, as the page starts it
$look->must($_) for grep { /\w/ } split /;\n/, examples('monitoring/role.sql');
my $start = examples('monitoring/exporter.sh');
my $connection = join ' ', 'host=' . $node->host, 'port=' . $node->port, 'dbname=postgres', 'user=monitor';
is($start =~ s/^DATA_SOURCE_NAME='[^']*'/DATA_SOURCE_NAME='$connection'/m, 1, 'the example names the database');
is($start =~ s{=monitoring/}{=$monitoring/}, 1, 'and the queries');
$start =~ s/\n\z/ --web.listen-address=$url{exporter}\n/;
my $exporter = background('exporter', 'sh', '-c', $start);

# Leases in each state
my @sessions = map { Lease::Session->connect($node) } 1 .. 7;
$look->must(q{SELECT 1/lease_try('steady', 'me', '10 min')::int, 1/lease_renew('steady', 'me', '10 min')::int});
$look->must(q{SELECT 1/lease_try('again', 'me', '1 h')::int, 1/lease_release('again', 'me')::int}) for 1 .. 3;
$look->must("SELECT lease_run_finish('retried', lease_try_once('retried', 'me', '1 h', 'key', 3), $_)") for qw(false false true);
$look->must(q{SELECT lease_try_once_per('hung', 'me', '1 h', '1 h'), lease_run_finish('slow', lease_try_once('slow', 'me', '1 h', 'key')),
	lease_try_once('dropped', 'me', '1 h', 'key'), lease_release('dropped', 'me');
	UPDATE dist_lock_run SET started_at = started_at - interval '3 h' WHERE name <> 'retried'});
$look->must(q{BEGIN});
$look->must(q{SELECT lease_try('left behind', 'me', '1 h')});
$look->must(q{PREPARE TRANSACTION 'left behind'});
my $odd = qq{"odd"\n\\\x{f6}};
utf8::encode(my $odd_bytes = $odd);
$look->must("SELECT 1/lease_try('$odd_bytes', 'me', '1 h')::int");
$look->must(q{SELECT 1/lease_try('died', 'me', '1 ms')::int, 1/lease_try('gone', 'me', '1 ms')::int});
acquire($sessions[$_], 'steady', "waiter $_") for 0, 1;
$sessions[2]->must(q{BEGIN});
$sessions[2]->must(q{SELECT lease_fence('steady', lease_token('steady', 'me'))});
$sessions[3]->must(q{BEGIN});
$sessions[3]->must(q{SELECT lease_try('not yet', 'me', '1 h')});
$sessions[4]->must($_) for 'BEGIN', 'SELECT pg_current_xact_id()';
my $token = $look->must(q{SELECT token FROM leases WHERE name = 'steady'});
$sessions[$_]->send("CALL lease_watch('steady', $token)") for 4, 5;
$sessions[6]->send(q{SELECT pg_sleep(600)});
queued($look, 2);
asleep($look, @sessions[ 0, 1, 4, 5 ]);
sleep 0.2;    # the least age that the metrics must show

my %metric;

# Reads the metrics of the exporter.
sub scrape
{
	my $answer = get("$url{exporter}/metrics");
	return 0 if !$answer->{success};
	%metric = map { /^(lease_\w+)\{(.*)\} (\S+)$/ ? labelled($1, $2, $3) : () } split /\n/, $answer->{content};
	return scalar keys %metric;
}

# name{label} => value
sub labelled { my ($name, $labels, $value) = @_; my ($label) = $labels =~ /(?:name|kind)="((?:[^"\\]|\\.)*)"/; return ("$name\{" . ($label // '') . '}' => $value); }

ok(until_true(\&scrape), 'the exporter has metrics of leases');
my %exact = (
	'lease_held{\\"odd\\"\\n\\\\' . "\xc3\xb6" . '}' => 1,
	'lease_held{steady}' => 1, 'lease_held{again}' => 0, 'lease_held{died}' => 0,
	'lease_expired{steady}' => 0, 'lease_expired{again}' => 0, 'lease_expired{died}' => 1,
	'lease_waiters{steady}' => 2, 'lease_waiters{again}' => 0,
	'lease_acquired_total{steady}' => 1, 'lease_acquired_total{again}' => 3,
	'lease_lost_total{steady}' => 0, 'lease_lost_total{again}' => 0, 'lease_lost_total{died}' => 0,
	'lease_activity_sessions{acquire}' => 2, 'lease_activity_sessions{watch}' => 2,
	'lease_activity_sessions{fence}' => 1, 'lease_activity_sessions{busy}' => 2,
	'lease_run_succeeded{retried}' => 1, 'lease_run_failed{retried}' => 2, 'lease_run_lost{retried}' => 0,
	'lease_run_succeeded{slow}' => 1, 'lease_run_lost{dropped}' => 1, 'lease_run_running{dropped}' => 0, 'lease_run_overdue{dropped}' => 0,
	'lease_run_running{hung}' => 1, 'lease_run_overdue{hung}' => 1, 'lease_run_lost{hung}' => 0,
	'lease_recovery_seconds{}' => 0,
	'lease_renewal_ttl_seconds{steady}' => 600);
is_deeply({ map { $_ => $metric{$_} } keys %exact }, \%exact, 'exact metrics');
$look->must(q{COMMIT PREPARED 'left behind'});
for my $kind (qw(acquire watch fence busy))
{
	my $seconds = $metric{"lease_activity_longest_seconds{$kind}"};
	ok($seconds >= 0.2 && $seconds < 60, "longest $kind") or diag("$kind: $seconds");
}
my $margin = $metric{'lease_renewal_margin_seconds{steady}'};
ok($margin > 500 && $margin < 600, 'smallest margin: almost ten minutes were left') or diag($margin);
cmp_ok(abs($metric{'lease_acquired_timestamp_seconds{again}'} - time), '<', 60, 'time of the last grant, after the release');

# The exporter leaves a prefix out, by the line of the page.
$look->must("SELECT lease_try_once('$_', 'me', '1 h', 'key'), lease_renew('$_', 'me', '1 h')") for qw(order-1 webhook-2 orders);
sub orders { scrape(); return join ' ', sort grep { /^lease_(?:held|renewal_ttl_seconds|run_running)\{(?:order|webhook)/ } keys %metric }
is(scalar(split ' ', orders()), 9, 'without the setting, each query has all names');
$look->must(examples('monitoring/skip-prefix.sql'));
$look->must(q{SELECT count(pg_terminate_backend(pid, 60000)) FROM pg_stat_activity WHERE usename = 'monitor'});
ok(until_true(sub { orders() eq 'lease_held{orders} lease_renewal_ttl_seconds{orders} lease_run_running{orders}' }), 'with it, no query has a name of the prefixes');
is($metric{'lease_run_failed{retried}'}, 2, 'later names stay');

# Owners, long queries and pg_stat_statements
sub as_monitor { my ($sql) = @_; return $node->safe_psql('postgres', $sql, extra_params => [ '-U', 'monitor' ]); }
like(as_monitor(examples('monitoring/owners.sql')), qr/^steady\|me\|/m, 'the role of the exporter sees owners');
my $long = examples('monitoring/long-queries.sql');
is($long =~ s/'5 min'/'0.1 s'/, 1, 'long queries: the example has a limit');
is_deeply([ sort map { s/\|.*//r } split /\n/, as_monitor($long) ], [ sort map { $_->{pid} } @sessions[ 4, 6 ] ],
	'long queries: a SELECT and a wait in a transaction, but no other wait');

sub entries { my ($name) = @_; return $look->must("SELECT count(*) FROM pg_stat_statements WHERE query ~ '^CALL .*lease_acquire.*$name'"); }
$look->must($_) for 'CREATE EXTENSION pg_stat_statements', 'CREATE ROLE jobs LOGIN';
my @calls = map { "CALL lease_acquire('counted', 'owner $_', '1 s', '0')" } 1, 2;
$look->must($_) for @calls;
is(entries('counted'), $node->pg_version < 17 ? 2 : 0, 'pg_stat_statements: before PostgreSQL 17, one entry for each owner');
{
	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
	is(system("leasectl run parameters --owner $_ --wait 5s -- true"), 0, "leasectl run --owner $_") for 1, 2;
}
is($look->must(q{SELECT calls FROM pg_stat_statements WHERE query ~ '^CALL .*lease_acquire\(\$1'}), 2, 'parameters: one entry for both');
$look->must(examples('monitoring/track-utility.sql'));
$node->safe_psql('postgres', $calls[0] =~ s/counted/excluded/r, extra_params => [ '-U', 'jobs' ]);
is(entries('excluded'), 0, 'no entry for the role that is excluded');

# A name that is not valid UTF-8 does not hide other names. A prepared transaction counts without other sessions.
$node->safe_psql('postgres', q{CREATE DATABASE bytes TEMPLATE template0 ENCODING 'SQL_ASCII' LOCALE 'C'});
$node->safe_psql('bytes', qq{CREATE EXTENSION lease;
	SELECT lease_try(E'bad\\377', 'me', '1 h'), lease_try('good', 'me', '1 h');
	BEGIN; SELECT lease_try('left behind', 'me', '1 h'); PREPARE TRANSACTION 'left behind';});
{
	local $ENV{PGCLIENTENCODING} = 'UTF8';
	my ($names, undef, $kinds) = map { $node->safe_psql('bytes', $_, extra_params => [ '-U', 'monitor' ]) }
	  slurp_file("$monitoring/queries.yml") =~ /query: \|\n(.*?)\n  metrics/sg;
	is(join(' ', sort map { s/\|.*//r } split /\n/, $names), 'bad\377 good', 'names that are not valid UTF-8');
	my ($busy) = $kinds =~ /^busy\|1\|(.*)$/m;
	cmp_ok($busy // 0, '>', 0, 'a prepared transaction has an age');
}
$node->safe_psql('bytes', q{ROLLBACK PREPARED 'left behind'});

# The extension has its own schema.
my (undef, $elsewhere) = examples('monitoring/role.sql', 'monitoring/own-schema.sql');
$node->safe_psql('postgres', 'CREATE DATABASE jobs');
$node->safe_psql('jobs', "CREATE SCHEMA thatschema; CREATE EXTENSION lease SCHEMA thatschema; SELECT thatschema.lease_try('there', 'me', '1 h'); $elsewhere");
is($node->safe_psql('jobs', 'SELECT name FROM leases', extra_params => [ '-U', 'monitor' ]), 'there', 'own schema: the role finds the view');

# Prometheus, as the page sets it up, with the alerts for a leader and a job
my $config = examples('monitoring/prometheus.yml');
is($config =~ s/localhost:9187/$url{exporter}/, 1, 'the example names the exporter');
is($config =~ s{- monitoring/}{- $monitoring/}, 1, 'and the rules');
append_to_file($node->basedir . '/lease_names.yml', examples('monitoring/lease_names.yml'));
append_to_file($node->basedir . '/prometheus.yml', "global: {scrape_interval: 500ms, scrape_timeout: 500ms, evaluation_interval: 500ms}\n$config");
my $prometheus = background('prometheus', 'prometheus', '--log.level=warn', "--web.listen-address=$url{prometheus}",
	'--config.file=' . $node->basedir . '/prometheus.yml', '--storage.tsdb.path=' . $node->basedir . '/tsdb');
my $value = sub { my ($series) = @_; return eval { ask('query', query => $series)->{result}[0]{value}[1] } // '' };
ok(until_true(sub { $value->('lease_lost_total{name="died"}') eq '0' }), 'Prometheus reads the metrics');

# The alerts in a state, each with the name of its lease
sub alerts
{
	my ($state) = @_;
	return join ' ', sort map { "$_->{labels}{alertname}($_->{labels}{name})" } grep { $_->{state} eq $state } @{ ask('alerts')->{alerts} };
}
ok(until_true(sub { alerts('pending') =~ /LeaseJobMissed\(nightly-report\) LeaseLeaderMissing\(scheduler\)/ }),
	'no process leads, and the job has not run')
  or diag(alerts('pending'));
$look->must(q{SELECT 1/lease_try('scheduler', 'me', '1 h')::int, 1/lease_try('nightly-report', 'me', '1 h')::int, 1/lease_release('nightly-report', 'me')::int});
ok(until_true(sub { alerts('pending') !~ /Leader|Job/ }), 'a process leads, and the job has run') or diag(alerts('pending'));
ok(until_true(sub { alerts('firing') eq 'LeaseRunLong(hung)' }), 'a run hangs: only LeaseRunLong fires') or diag(alerts('firing'));
$look->must(q{SELECT lease_run_finish('hung', lease_token('hung', 'me')), 1/lease_try('died', 'heir', '1 h')::int});
ok(until_true(sub { alerts('firing') eq 'LeaseLost(died)' }), 'a takeover: only LeaseLost fires') or diag(alerts('firing'));

# Every query of rules and dashboard
my @rules = grep { $_->{type} eq 'alerting' } map { @{ $_->{rules} } } @{ ask('rules')->{groups} };
is(scalar(grep { $_->{health} eq 'ok' } @rules), scalar @alerts, 'all rules are evaluated');
my $dashboard = decode_json(slurp_file("$monitoring/grafana.json"));
my %ids = map { $_->{id} => 1 } @{ $dashboard->{panels} };
is(keys %ids, scalar @{ $dashboard->{panels} }, 'dashboard: each panel has its own id');
for my $panel (@{ $dashboard->{panels} })
{
	for my $target (@{ $panel->{targets} })
	{
		my $query = $target->{expr} =~ s/\$name/.*/gr =~ s/\$__rate_interval/10s/r;
		# Rates need two samples.
		ok(until_true(sub { my $data = ask('query', query => $query); $data && @{ $data->{result} } }), "dashboard: $panel->{title}")
		  or diag($query);
	}
}

$_->kill_kill for $prometheus, $exporter;
$_->quit for @sessions;
Lease::Node::unhurt($node);
$node->stop;
done_testing();
