# "Run a nightly job" in doc/jobs.md: with its commands, a machine connects by password and runs the job.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Examples;
use PostgreSQL::Test::Utils;
use Sys::Hostname;
use Test::More;

my $node = Lease::Node::make('nightly');
my $rules = $node->data_dir . '/pg_hba.conf';
unlink $rules;
append_to_file($rules, "local all all trust\n");

# Runs shell commands without a terminal. Returns exit status, output and errors.
sub shell
{
	my ($lines, $input, %env) = @_;
	local @ENV{ keys %env } = values %env;
	IPC::Run::run([ 'setsid', '-w', 'bash', '-e', '-c', $lines ], '<', \$input, '>', \my $out, '2>', \my $err);
	return ($? >> 8, $out, $err);
}

# The address on the page belongs to this server, which only this machine can reach.
my ($server) = examples('nightly/server.sh');
ok($server =~ s/^sudo systemctl restart postgresql\n\z//m, 'the server restarts at the end');
is($server =~ s/'\*'/'127.0.0.1'/, 1, 'and listens');
is($server =~ s{/etc/postgresql/15/main/pg_hba.conf}{$rules}, 1, 'to those that pg_hba.conf names');
$server =~ s/\bsudo (-u postgres )?//g;
my ($status, undef, $err) = shell($server, "secret\nsecret\n", PGHOST => $node->host, PGPORT => $node->port);
is($status, 0, 'the commands for the server succeed') or diag($err);
$node->restart;

my ($machine) = examples('nightly/machine.sh');
$machine =~ s/db\.example\.org:5432/127.0.0.1:${\$node->port}/;
$machine =~ s/PASSWORD/secret/;
$machine =~ s/PGHOST=db\.example\.org/PGHOST=127.0.0.1/;
my ($password, $run) = $machine =~ /^(.*\n)(.*\n)\z/ or die 'the page stores a password, and then runs leasectl';
my %reporter = (HOME => PostgreSQL::Test::Utils::tempdir(), PGPORT => $node->port, PGUSER => 'reporter');
is((shell("$run", '', %reporter))[0], 69, 'no connection without the password');
is_deeply([ shell($password . $run, '', %reporter) ], [ 0, hostname() . "\n", '' ], 'with it, the machine runs a command');
is_deeply([ shell($run =~ s/PGHOST=/PGTARGETSESSIONATTRS=read-write PGHOST=127.0.0.2,/r, '', %reporter) ],
	[ 0, hostname() . "\n", '' ], 'also if another server is named first');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
