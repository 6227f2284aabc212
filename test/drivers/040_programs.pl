# The programs of examples/drivers, five times as fast. One of two processes does the job
# and renews its lease. It stops when the lease is lost, and before the expiry if the server does not answer.
# A job that is due after a failover is delayed, and runs once.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Examples;
use Lease::Queue;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes;

# Of each: its client, its files, and what builds and runs it. A step of the job writes a line, until the file `done` is there.
my $classes = ".:$Lease::Clients::jdbc";
my %programs = (
	Python => {
		client => 'psycopg3', language => 'python', file => 'send_invoices.py',
		run => sub { ($Lease::Clients::python, 'send_invoices.py') },
		job => [ 'invoices.py', <<'JOB' ] },
import os, time

def send_next():
    with open("steps", "a") as steps:
        steps.write(f"{os.getpid()}\n")
    time.sleep(0.02)
    return not os.path.exists("done")
JOB
	'Node.js' => {
		client => 'node', language => 'js', file => 'send-invoices.mjs',
		run => sub { ('node', 'send-invoices.mjs') },
		job => [ 'invoices.mjs', <<'JOB' ] },
import { appendFileSync, existsSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';

export async function sendNext() {
    appendFileSync('steps', `${process.pid}\n`);
    await setTimeout(20);
    return !existsSync('done');
}
JOB
	Java => {
		client => 'jdbc', language => 'java', file => 'SendInvoices.java',
		build => [ 'javac', '-J-XX:-UsePerfData', '-cp', $classes, 'SendInvoices.java' ],
		run => sub { ('java', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData', '-cp', $classes, 'SendInvoices',
				"jdbc:postgresql://$ENV{PGHOST}:$ENV{PGPORT}/$ENV{PGDATABASE}?user=$ENV{PGUSER}") },
		job => [ 'Invoices.java', <<'JOB' ] });
import java.nio.file.*;

class Invoices {
    static boolean sendNext() throws Exception {
        Files.writeString(Path.of("steps"), ProcessHandle.current().pid() + "\n", StandardOpenOption.CREATE, StandardOpenOption.APPEND);
        Thread.sleep(20);
        return !Files.exists(Path.of("done"));
    }
}
JOB

my $node = Lease::Node::make('programs', streaming => 1, 'lease.failover_grace' => '10 s');
my %here = map { $_ => 1 } clients(map { $_->{client} } values %programs);
my @all = map { { title => $_, %{ $programs{$_} } } } grep { $here{ $programs{$_}{client} } } sort keys %programs;
my ($relay, $port) = Lease::Relay::start($node);
END { local $?; kill TERM => $relay if $relay }
local @ENV{qw(PGHOST PGPORT PGUSER)} = ('127.0.0.1', $port, scalar getpwuid $>);

sub in_its_folder
{
	my ($p, @command) = @_;
	my $run = { err => '' };
	local $ENV{PGDATABASE} = $p->{language};
	$run->{run} = IPC::Run::start([ @command ? @command : $p->{run}->() ], '<', \undef, '>', \my $out, '2>', \$run->{err},
		init => sub { chdir $p->{dir} or die $! });
	return $run;
}

# Exit status of a run
sub status { my ($run) = @_; $run->{run}->finish; return $run->{run}->full_result >> 8; }

# Starts each program, and waits until each does its job.
sub start_all
{
	unlink map { ("$_->{dir}/done", "$_->{dir}/steps") } @all;
	$_->{running} = in_its_folder($_) for @all;
	for my $p (@all)
	{
		Lease::Ctl::wait_for(sub { -s "$p->{dir}/steps" }) or die "$p->{title} does not begin: $p->{running}{err}";
	}
	return;
}

# Five times as fast
my %less = (30 => 6, 25 => 5, 10 => 2, '25_000' => '5_000', '10_000' => '2_000');
sub hurried { my ($text) = @_; return $text =~ s/\b(25_000|10_000|30|25|10)/$less{$1}/gr; }

for my $p (@all)
{
	$p->{dir} = $node->basedir . "/$p->{language}";
	mkdir $p->{dir} or die $!;
	append_to_file("$p->{dir}/$p->{file}", hurried(examples("drivers/$p->{file}")));
	append_to_file("$p->{dir}/$p->{job}[0]", $p->{job}[1]);
	$node->safe_psql('postgres', "CREATE DATABASE $p->{language}");
	$node->safe_psql($p->{language}, 'CREATE EXTENSION lease');
	$p->{look} = Lease::Session->connect($node, database => $p->{language});
	is(status(in_its_folder($p, @{ $p->{build} })), 0, "$p->{title}: builds") if $p->{build};
	# Modules of Node.js are looked for beside the program only.
	next if $p->{client} ne 'node';
	my ($package) = run_command([ 'node', '-p', 'require.resolve("pg/package.json")' ]);
	symlink $package =~ s{/pg/package\.json$}{}r, "$p->{dir}/node_modules" or die $!;
}

start_all();
my @late = map { in_its_folder($_) } @all;
for my $p (@all)
{
	is(status(shift @late), 0, "$p->{title}: a second process ends well");
	ok(eventually($p->{look}, q{SELECT renewed_at > acquired_at + interval '6 s' FROM leases}), 'the first one renews beyond the ttl');
	my %pids = map { $_ => 1 } split /\n/, slurp_file("$p->{dir}/steps");
	is(scalar keys %pids, 1, 'and does the job alone');
	append_to_file("$p->{dir}/done", '');
	is(status($p->{running}), 0, 'at the end of its job it ends well');
	is($p->{look}->must('SELECT state, last_end, grants FROM leases'), 'free|released|1', 'and has released the lease');
}

start_all();
$_->{look}->must(q{SELECT lease_break('invoices')}) for @all;
for my $p (@all)
{
	is(status($p->{running}), 1, "$p->{title}: a lost lease ends the job");
	like($p->{running}{err}, qr/the lease is lost/, 'which says why');
}

start_all();
kill USR1 => $relay;
for my $p (@all)
{
	is(status($p->{running}), 1, "$p->{title}: no answer ends the job");
	like($p->{running}{err}, qr/the lease is lost/, 'which says why');
	cmp_ok((Time::HiRes::stat("$p->{dir}/steps"))[9], '<', $p->{look}->must('SELECT extract(epoch FROM expiry) FROM leases'), 'before the lease expires');
}

my $standby = Lease::Node::standby_of($node, 'standby');
kill TERM => $relay;
my $far = Lease::Relay->new($standby);
($relay, $ENV{PGPORT}) = @$far{qw(pid port)};
$far->order('slow 0.3');

sub steps { my ($p) = @_; return slurp_file("$p->{dir}/steps") =~ tr/\n// }

sub wait_in
{
	my ($event, $count) = @_;
	return $standby->poll_query_until('postgres', "SELECT count(*) FROM pg_stat_activity WHERE wait_event = '$event'", $count);
}

# From now on, each job ends after one step.
for my $p (@all)
{
	unlink "$p->{dir}/steps";
	append_to_file("$p->{dir}/done", '');
	ok(eventually($p->{look}, q{SELECT state = 'expired' FROM leases}), "$p->{title}: the last lease expires");
}
$node->stop('immediate');
$standby->promote;
my @frozen = map { in_its_folder($_) } @all;
my @awake = map { in_its_folder($_) } @all, @all;
ok(wait_in('PgSleep', @frozen + @awake), 'after a failover, all processes wait');
$_->{run}->signal('STOP') for @frozen;
is(status($_), 0, 'a delayed process ends well') for @awake;
$_->{run}->signal('CONT') for @frozen;
is(status($_), 0, 'so does one that was frozen') for @frozen;
is(steps($_), 1, "$_->{title}: the delayed job runs once") for @all;

# The next tick runs the whole job while another process's backend is between its check and its attempt.
$far->order('thaw');
for my $p (@all)
{
	$p->{look} = Lease::Session->connect($standby, database => $p->{language});
	$p->{look}->must($_) for 'SELECT pg_advisory_lock(1)', 'CREATE SCHEMA stalled',
		q{CREATE FUNCTION stalled.lease_try(text, text, interval) RETURNS boolean
		  RETURN (SELECT public.lease_try($1, $2, $3) FROM pg_advisory_xact_lock(1))},
		"ALTER DATABASE $p->{language} SET search_path = stalled, public";
	$p->{running} = in_its_folder($p);
}
ok(wait_in('advisory', scalar @all), 'the attempts stall');
for my $p (@all)
{
	$p->{look}->must("ALTER DATABASE $p->{language} RESET search_path");
	is(status(in_its_folder($p)), 0, "$p->{title}: the next tick ends well");
	$p->{look}->must('SELECT pg_advisory_unlock(1)');
	is(status($p->{running}), 0, 'so does the stalled process');
	is(steps($p), 2, 'only one of them has done the job');
	is($p->{look}->must('SELECT state FROM leases'), 'free', 'and the lease is free');
}

Lease::Node::unhurt($_) for $node, $standby;
$standby->stop;
done_testing();
