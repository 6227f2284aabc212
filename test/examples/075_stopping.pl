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
my @loops = qw(leader.sh pooled.sh);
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

# Runs a script on two nodes, and stops both. Its command must be a program() that prints the name of the lease.
sub stop_nodes
{
	my ($shell, $script, $stop, $name, $status) = @_;
	skip_without($shell, $stop);
	my ($holder, $stop_holder) = $stops{$stop}->("$shell $script");
	$holder->prints(qr/^$name \d+$/m) or die $holder->err;
	my ($waiter, $stop_waiter) = $stops{$stop}->("$shell $script");
	has_waiters(1) or die $waiter->err;

	$stop_waiter->();
	is($waiter->status, $status, "the waiter's script exits with $status");
	$stop_holder->();
	is($holder->status, $status, "the holder's script exits with $status");
	is(lease($name, 'state, last_end'), 'free|released', 'the lease has been released by then');
	like($holder->out . $waiter->out, qr/\A$name \d+\n$name stops\n\z/, 'the command was told to stop, and nothing started afterwards');
	return;
}

# The loops run at the same time, each in its own database, because they take seconds to notice a loss.
sub restart_leaders
{
	my ($shell) = @_;
	skip_without($shell);
	my %scripts;
	for my $loop (@loops)
	{
		my $database = "$shell $loop" =~ s/\W/_/gr;
		sql("CREATE DATABASE $database");
		Lease::Node::install($node, $database);
		$scripts{$database} = start("$shell $loop", PGDATABASE => $database);
	}
	my $await_leader = sub {
		my ($script, $number) = @_;
		Lease::Ctl::wait_for(sub { (() = $script->out =~ /^leader \d+$/mg) >= $number });
		return ($script->out =~ /^leader (\d+)$/mg)[ $number - 1 ];
	};
	kill KILL => $await_leader->($_, 1) // die $_->err for values %scripts;
	for my $database (sort keys %scripts)
	{
		ok($await_leader->($scripts{$database}, 2), "$database: the leader starts again after a crash");
		sql(q{SELECT lease_break('leader')}, $database);
	}
	for my $database (sort keys %scripts)
	{
		ok($await_leader->($scripts{$database}, 3), "$database: the leader starts again after a lost lease");
		$scripts{$database}->signal('TERM');
		is($scripts{$database}->status, 0, "$database: the script still exits after TERM");
	}
	return;
}

sub deploy_with_supervisord
{
	my ($loop) = @_;
	plan skip_all => 'supervisord is not installed' if !Lease::Clients::works('supervisord', '--version');
	my $program = examples('leader/supervisord.conf') =~ s/leader\.sh/$loop/r =~ s{/srv/app}{$dir}r =~ s/^environment=.*\n//mr;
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
		END
	file('output', '');
	program('lead', 'old');
	my $supervisord = start('supervisord -c supervisord.conf');
	Lease::Ctl::wait_for(sub { slurp_file("$dir/output") =~ /^old/ }) or die $supervisord->out, $supervisord->err;

	program('lead', 'new');
	is(start('supervisorctl -c supervisord.conf restart leader')->status, 0, 'supervisorctl restarts the script');
	Lease::Ctl::wait_for(sub { slurp_file("$dir/output") =~ /^new/m });
	like(slurp_file("$dir/output"), qr/\Aold \d+\nold stops\nnew \d+\n\z/, 'the old version stops, and the new one leads');
	is(lease('leader', 'last_end'), 'released', 'the old version has released the lease');

	is(start('supervisorctl -c supervisord.conf signal HUP leader')->status, 0, 'supervisorctl sends HUP');
	ok(Lease::Ctl::wait_for(sub { slurp_file("$dir/output") =~ /^new stops\nnew \d+$/m }), 'supervisord starts the script again');
	$supervisord->signal('TERM');
	is($supervisord->status, 0, 'supervisord shuts down');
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

file($_, examples("leader/$_")) for @loops;
program('lead', 'leader');
for my $shell (@shells)
{
	for my $loop (@loops)
	{
		stops_everything("$loop in $shell, $_", sub { stop_nodes($shell, $loop, $_, 'leader', 0) }) for sort keys %stops;
	}
	stops_everything("the loops in $shell restart their leader", sub { restart_leaders($shell) });
}
stops_everything("$_ under supervisord", sub { deploy_with_supervisord($_) }) for @loops;

# The recipe must not wait for another background job of its script, such as a proxy.
my $proxy = 'while kill -0 $$ 2>/dev/null; do sleep 0.05; done &';
my $start = "$proxy\n" . examples('migration/start.sh') . "echo application\ntrap\n";
file('start.sh', $start);
file('impatient.sh', $start =~ s/10min/100ms/r);
for my $shell (@shells)
{
	program('migrate', 'migrations');
	stops_everything("a migration in $shell, $_", sub { stop_nodes($shell, 'start.sh', $_, 'migrations', 1) }) for sort keys %stops;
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
