# The shell recipes stop their command when they are told to. Like a supervisor or a container's runtime, these tests
# signal only the script's process ID, and never its process group.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Cwd qw(realpath);
use IO::Pty;
use Lease::Clients;
use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('stopping');
my $dir = realpath(PostgreSQL::Test::Utils::tempdir_short());
sub sql { my ($query, $database) = @_; return $node->safe_psql($database // 'postgres', $query) }
sub lease { my ($name, $columns) = @_; return sql("SELECT $columns FROM leases WHERE name = '$name'") }
sub hold { my ($name) = @_; return sql("SELECT 1 / lease_try('$name', 'other', '1 h')::int") }
sub has_waiters { my ($count) = @_; return Lease::Ctl::wait_for(sub { sql('SELECT count(*) FROM lease_waiters') == $count }) }

# In a user namespace, the default would be root.
local $ENV{PGUSER} = sql('SELECT current_user');

my @shells = ('dash', 'bash', 'busybox sh');
my $unshare = 'unshare --user --map-root-user --pid --fork --mount-proc';

sub file { my ($name, $text) = @_; return write_executable("$dir/$name", $text) }

# Creates a program that prints this word and its process ID, and runs until it is stopped. It then exits with 0.
sub program
{
	my ($name, $word) = @_;
	return file($name, "#!/bin/sh\ntrap 'echo $word stops; exit 0' TERM INT\necho $word \$\$\nwhile :; do sleep 0.05; done\n");
}

sub start { my ($command, %env) = @_; return Lease::Ctl::start_program($node, 'sh', '-c', "cd '$dir' && exec $command", \%env) }

# Each of these functions starts a command, and returns it together with a function that tells it to stop.
my %stops = (
	TERM => sub {
		my ($command) = @_;
		my $script = start($command);
		return ($script, sub { $script->signal('TERM') });
	},
	'TERM to process 1' => sub {
		my ($command) = @_;
		my $script = start("$unshare $command");
		return ($script, sub { kill TERM => split ' ', qx(ps -o pid= --ppid $script->{pid}) });
	},
	'^C' => sub {
		my ($command) = @_;
		my $terminal = IO::Pty->new;
		my $script = start("setsid --wait --ctty $command <" . $terminal->ttyname);
		return ($script, sub { syswrite $terminal, "\cC" });
	});

sub skip_without
{
	my ($shell, $stop) = @_;
	plan skip_all => "$shell is not installed" if !Lease::Clients::works(split(' ', $shell), '-c', 'true');
	plan skip_all => 'this user cannot create namespaces' if ($stop // '') =~ /process 1/ && !Lease::Clients::works(split(' ', $unshare), 'true');
	return;
}

# Runs a subtest that must leave no process behind.
sub stops_everything
{
	my ($title, $test) = @_;
	subtest $title => sub {
		$test->();
		ok(Lease::Ctl::wait_for(sub { !Lease::Node::processes_in($dir) }), 'no process is left');
	};
	Lease::Node::kill_all($dir);
	sql('SELECT lease_break(name) FROM leases');
	return;
}

# Runs start.sh on two nodes, and stops both.
sub stop_migration
{
	my ($shell, $stop) = @_;
	skip_without($shell, $stop);
	my ($holder, $stop_holder) = $stops{$stop}->("$shell start.sh");
	$holder->prints(qr/^migrations \d+$/m) or die $holder->err;
	my ($waiter, $stop_waiter) = $stops{$stop}->("$shell start.sh");
	has_waiters(1) or die $waiter->err;

	$stop_waiter->();
	is($waiter->status, 1, "the waiter's script exits with 1");
	$stop_holder->();
	is($holder->status, 1, "the holder's script exits with 1");
	is(lease('migrations', 'state, last_end'), 'free|released', 'the lease has been released by then');
	like($holder->out . $waiter->out, qr/\Amigrations \d+\nmigrations stops\n\z/, 'the command was told to stop, and nothing started afterwards');
	return;
}

sub output { return slurp_file("$dir/output") }

# Waits until this many leaders have started, and returns the process ID of the last one.
sub await_leader
{
	my ($number) = @_;
	my $pid;
	Lease::Ctl::wait_for(sub { $pid = (output() =~ /^(?:old|new) (\d+)$/mg)[ $number - 1 ] });
	return $pid;
}

sub supervisorctl { my ($command) = @_; my $run = start("supervisorctl -c supervisord.conf $command"); $run->status; return $run->out }

sub lead_with_supervisord
{
	plan skip_all => 'supervisord is not installed' if !Lease::Clients::works('supervisord', '--version');
	my $program = examples('leader/supervisord.conf') =~ s{/srv/app}{$dir}r =~ s/^environment=.*\n//mr;
	file('supervisord.conf', <<~"END");
		[supervisord]
		nodaemon=true
		childlogdir=$dir
		[unix_http_server]
		file=$dir/socket
		[rpcinterface:supervisor]
		supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
		[supervisorctl]
		serverurl=unix://$dir/socket
		${program}stdout_logfile=$dir/output
		redirect_stderr=true
		END
	file('output', '');
	file('lead', "#!/bin/sh\nexit 3\n");
	$node->stop;
	my $supervisord = start('supervisord -c supervisord.conf');
	ok(Lease::Ctl::wait_for(sub { output() =~ /retrying/ }), 'leasectl waits for a database that is down at the start');
	$node->start;
	ok(Lease::Ctl::wait_for(sub { (() = $supervisord->out =~ /exited: leader \(exit status 3;/g) > 4 }),
		'supervisord logs each crash, and does not give up after its three retries');
	program('lead', 'old');
	await_leader(1) or die $supervisord->out, output();

	program('lead', 'new');
	supervisorctl('restart leader');
	await_leader(2);
	like(output(), qr/^old \d+\n(?:Terminated\n)?old stops\nnew \d+\n\z/m, 'after a restart, the old version stops, and the new one leads');
	is(lease('leader', 'last_end'), 'released', 'the old version has released the lease');
	supervisorctl('signal HUP leader');
	ok(await_leader(3), 'the leader starts again after HUP');

	$node->stop;
	ok(Lease::Ctl::wait_for(sub { output() =~ /lost the lease.*retrying/s }), 'after an outage has cost the lease, the next leasectl waits');
	$node->start;
	ok(my $leader = await_leader(4), 'the leader is back after the outage');

	kill KILL => supervisorctl('pid leader') =~ /^(\d+)$/;
	ok(Lease::Ctl::wait_for(sub { !Lease::Ctl::is_alive($leader) }), 'the leader does not outlive a killed leasectl');
	$supervisord->signal('TERM');
	is($supervisord->status, 0, 'supervisord shuts down');
	return;
}

sub verify_unit
{
	plan skip_all => 'systemd-analyze is not installed' if !Lease::Clients::works('systemd-analyze', '--version');
	my ($unit, $program) = examples('leader/leader.service', 'leader/supervisord.conf');
	is_deeply([ $unit =~ /^ExecStart=(.*)/m ], [ $program =~ /^command=(.*)/m ], 'it has the same command as supervisord');
	append_to_file("$dir/leader.service", $unit =~ s/^ExecStart=\Kleasectl/Lease::Ctl::path()/mer);
	my $verify = start('systemd-analyze verify --man=no ./leader.service');
	$verify->status;
	unlike($verify->out . $verify->err, qr/leader\.service/, 'systemd accepts it');
	return;
}

sub finish_migration
{
	my ($shell) = @_;
	skip_without($shell);
	file('migrate', "#!/bin/sh\nexit 3\n");
	is(start("$shell start.sh")->status, 3, 'the script fails with the status of a failed migration');

	file('migrate', "#!/bin/sh\n");
	my $script = start("$shell start.sh");
	is($script->status, 0, 'the script continues after a successful migration');
	like($script->out, qr/^application$/m, 'the application starts');
	unlike($script->out, qr/kill/, 'the trap is gone by then');

	file('migrate', "#!/bin/sh\nexec cat\n");
	file('input', "CREATE TABLE t ();\n");
	$script = start("$shell start.sh <input");
	like($script->status . $script->out, qr/\A0CREATE TABLE t \(\);\napplication$/m, 'the migration gets the standard input of the script');
	$script = start("$shell start.sh <&-");
	isnt($script->status, 0, 'the script fails if it has no standard input to pass on');

	my $terminal = IO::Pty->new;
	file('migrate', "#!/bin/sh\nread answer\necho \$answer\n");
	$script = start("setsid --wait --ctty $shell start.sh <" . $terminal->ttyname);
	syswrite $terminal, "yes\n";
	like($script->status . $script->out, qr/\A0yes\napplication$/m, 'the migration can read from a terminal');

	hold('migrations');
	# On a slow machine, the wait can time out before leasectl has connected.
	like(start("$shell impatient.sh")->status, qr/^(?:75|69)$/, 'the script fails if the wait times out');
	return;
}

sub stop_command
{
	my ($recipe, $has_started) = @_;
	file('recipe.sh', examples($recipe));
	my $script = start('sh recipe.sh', PGSERVICEFILE => "$dir/services");
	$has_started->($script) or die $script->err;
	$script->signal('TERM');
	ok($script->ends(30), 'the script exits');
	ok(has_waiters(0), 'no session is left waiting');
	return;
}

stops_everything('a leader under supervisord', \&lead_with_supervisord);
subtest "a leader's unit for systemd" => \&verify_unit;

# The recipe must not wait for another background job of its script, such as a proxy.
my $proxy = 'while kill -0 $$ 2>/dev/null; do sleep 0.05; done &';
my $start = "$proxy\n" . examples('migration/start.sh') . "echo application\ntrap\n";
file('start.sh', $start);
file('impatient.sh', $start =~ s/10min/100ms/r);
for my $shell (@shells)
{
	program('migrate', 'migrations');
	stops_everything("a migration in $shell, $_", sub { stop_migration($shell, $_) }) for sort keys %stops;
	stops_everything("a migration in $shell that is not interrupted", sub { finish_migration($shell) });
}

program($_, 'job') for qw(send-invoices report);
file('follow', "#!/bin/sh\necho job \$\$\n");
file('services', "[locks-1]\n[locks-2]\n");
for my $recipe (qw(batch/start.sh operations/several-servers.sh leader/follow.sh))
{
	stops_everything($recipe, sub { stop_command($recipe, sub { $_[0]->prints(qr/^job \d+$/m) }) });
}
hold('maintenance');
stops_everything('psql/maintenance.sh', sub { stop_command('psql/maintenance.sh', sub { has_waiters(1) }) });

Lease::Node::unhurt($node);
$node->stop;
done_testing();
