# A rolling deployment from the previous release, in both forms. Its clients and the current ones keep their leases while
# the database is updated, and share jobs before and after that. Its lease.so also works with the updated schema.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Ctl;
use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(build_leasectl_of install_extension_of need_sources previous_release);
use PostgreSQL::Test::Utils;
use Test::More;

my $places = $ENV{LEASE_DEST} ? slurp_file($ENV{TEMP_CONFIG}) : '';
plan skip_all => 'it needs a server that loads an extension from another folder' if !$places;
my $previous = previous_release();
need_sources($previous);
my $released = "$FindBin::Bin/../../../build/$previous";
my ($files, $previous_files) = map { PostgreSQL::Test::Utils::tempdir() } 1 .. 2;
install_extension_of($previous, $_) for $files, $previous_files;
build_leasectl_of($previous);
$places =~ s{\Q$ENV{LEASE_DEST}\E}{$files}g;
my $node = Lease::Node::make('rolling', fsync => 'on', $places =~ /^(\w+) = '(.*)'$/mg);

$node->safe_psql('postgres', 'CREATE ROLE tenant LOGIN; CREATE ROLE app LOGIN; CREATE DATABASE extension; CREATE DATABASE hosted OWNER tenant');
$node->safe_psql('extension', 'CREATE EXTENSION lease');
is(Lease::Hosted::script($node, 'hosted', "../build/$previous/sql/lease-hosted", '-U', 'tenant'), '', "the script of $previous is installed");
$node->safe_psql('hosted', q{ALTER DATABASE hosted SET client_connection_check_interval = '1s';
	SET ROLE tenant; CALL lease_internal.admit('app'); CALL lease_internal.lock_down()});

my %update = (
	extension => sub {
		system_or_bail('cp', '-a', '--remove-destination', "$ENV{LEASE_DEST}/.", $files);
		return $node->safe_psql('extension', 'ALTER EXTENSION lease UPDATE');
	},
	hosted => sub { Lease::Hosted::script($node, 'hosted', 'lease-hosted', '-U', 'tenant') });

# Each client gets the lease's name, and a command that it runs once.
sub leasectl
{
	my ($program) = @_;
	return sub { my ($name, @command) = @_; return ($program, 'run', $name, qw(--once key --ttl 6s --wait 60s --), @command) };
}
my %clients = ("leasectl $previous" => leasectl("$released/build/leasectl/leasectl"), 'current leasectl' => leasectl('leasectl'));

my $python = "$FindBin::Bin/../../../build/clients/python/bin/python";    # built by test/clients/python
my $python_job = <<'END';
import subprocess, sys, pg_lease
def job(lease):
    subprocess.run(sys.argv[2:], check=True)
    lease.check()
pg_lease.Leases("").run(sys.argv[1], job, once="key", ttl=6, wait=60)
END
SKIP:
{
	skip 'the released library needs Python 3.15, which this system lacks', 1 if !run_log([ 'env', $python, '-c', 'import psycopg' ]);
	$clients{"Python $previous"} = sub { ('env', "PYTHONPATH=$released/clients/python", $python, '-c', $python_job, @_) };
}

for my $form (sort keys %update)
{
	my $start = sub {
		my ($client, @job) = @_;
		return Lease::Ctl::start_program($node, $clients{$client}->(@job), { PGDATABASE => $form, PGUSER => 'app' });
	};
	my $await = sub { $node->poll_query_until($form, $_[0]) };
	my $finish = $node->basedir . "/$form.finish";
	my @names = sort keys %clients;

	# Each job has the name of its client, and a leasectl of the other version waits for it.
	my %holders = map { $_ => $start->($_, $_, Lease::Ctl::until_file($finish)) } @names;
	ok($holders{$_}->prints(qr/on/), "$form: $_ starts a job in a database of $previous") or diag($holders{$_}->err) for @names;
	my %waiters = map { $_ => $start->(/^current/ ? "leasectl $previous" : 'current leasectl', $_, qw(echo repeated)) } @names;
	ok($await->('SELECT bool_and(waiters = 1) FROM leases'), "$form: the other version waits for each job");
	my $tenures = 'SELECT name, owner, token FROM leases ORDER BY name';
	my $before = $node->safe_psql($form, $tenures);

	is($update{$form}->(), '', "$form: the update succeeds");
	my $expiry = $node->safe_psql($form, 'SELECT max(expiry) FROM dist_lock');
	ok($await->("SELECT now() > '$expiry' AND bool_and(state = 'held') FROM leases"), "$form: the leases outlast their TTL");
	is($node->safe_psql($form, $tenures), $before, "$form: each job has kept its tenure");

	append_to_file($finish, '');
	for my $client (@names)
	{
		is_deeply([ $holders{$client}->status, $holders{$client}->err ], [ 0, '' ], "$form: the job of $client finishes");
		is_deeply([ $waiters{$client}->status, $waiters{$client}->out ], [ 0, '' ], "$form: its waiter does not repeat it");
		is($start->($client, "$client afterwards", 'true')->status, 0, "$form: $client runs a job in the updated database");
	}
	is($node->safe_psql($form, q{SELECT count(*), bool_and(state = 'succeeded') FROM lease_runs}), 2 * @names . '|t', "$form: each job has one run");

	my $doctor = Lease::Ctl::start_program($node, "$released/build/leasectl/leasectl", 'doctor', '-d', $form);
	is($doctor->status, 0, "$form: doctor of $previous accepts the updated database") or diag($doctor->out);
}

# A downgrade replaces the files, and keeps the schema.
$node->safe_psql('extension', q{SELECT lease_try_once('downgrade', 'me', '1 h', 'key')});
system_or_bail('cp', '-a', '--remove-destination', "$previous_files/.", $files);
$node->restart;
is($node->safe_psql('extension', q{SELECT lease_renew('downgrade', 'me', '1 h'), lease_run_finish('downgrade', lease_token('downgrade', 'me'))}),
	't|', 'a run goes on after a downgrade');
like($node->safe_psql('extension', q{SELECT current_setting('lease.version') WHERE lease_try('new', 'me', '1 h')}),
	qr/^\Q$previous\E(?:\.0)?$/, "the library of $previous grants a lease in the updated schema");

Lease::Node::unhurt($node);
$node->stop;
done_testing();
